"""Defer Ctrl-C and SIGTERM while the main thread uses ``concurrent.futures``.

A signal handler may raise between any two instructions. Within an executor or a future, that can
leave a lock taken, and the executor then never shuts down.
"""

import math
import signal
import threading
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import ExitStack, contextmanager
from functools import partial
from types import FrameType

Handler = Callable[[int, FrameType | None], object]
POLL_S = 0.1

_deferred: list[Callable[[], object]] = []


@contextmanager
def deferring_signals() -> Iterator[None]:
    """Run their handlers only in ``first_completed``, and at the end of the block.

    A signal that comes a second time does not wait, since a worker may never end.
    """
    with ExitStack() as stack:
        if _is_main_thread():
            stack.callback(_run_handlers)
            for number in signal.SIGINT, signal.SIGTERM:
                if callable(handler := signal.getsignal(number)):
                    stack.callback(signal.signal, number, handler)
                    signal.signal(number, partial(_defer, handler))
        yield


def first_completed[T](
    futures: Collection[Future[T]], timeout_s: float = math.inf
) -> set[Future[T]]:
    """Wait until some of the futures are done, and return those. At the timeout, return none."""
    deadline = time.monotonic() + timeout_s
    while True:
        done, _ = wait(futures, min(POLL_S, timeout_s), FIRST_COMPLETED)
        if _is_main_thread():
            _run_handlers()
        if done or time.monotonic() >= deadline:
            return done


def _defer(handler: Handler, number: int, frame: FrameType | None) -> None:
    signal.signal(number, handler)
    _deferred.append(partial(handler, number, frame))


def _run_handlers() -> None:
    while _deferred:
        _deferred.pop()()


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()
