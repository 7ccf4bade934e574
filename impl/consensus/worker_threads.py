"""Blocking work beside the event loop, which is done even if the system refuses a thread."""

import asyncio
import threading
from collections.abc import Callable
from functools import partial
from typing import cast


async def in_thread[T](work: Callable[..., T], *args: object) -> T:
    """Run a function in a thread, or else here: no executor works after the main thread's end."""
    is_first = partial(threading.Lock().acquire, blocking=False)

    def run_once() -> T | None:
        return work(*args) if is_first() else None

    try:
        running = asyncio.get_running_loop().run_in_executor(None, run_once)
    except RuntimeError:  # an executor that cannot start a thread has queued the job all the same
        if not is_first():
            raise
        await asyncio.sleep(0)
        return work(*args)
    return cast(T, await running)
