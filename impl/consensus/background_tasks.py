"""Background work whose failure must neither end the process nor go unnoticed."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

log = logging.getLogger("impl.faults")

RESTART_S = 5.0
"""The pause before failed work is started again."""


async def restart_on_error(subject: str, work: Callable[[], Awaitable[None]]) -> None:
    """Run work until it returns. After an exception, log it and start the work again.

    The same input reaches all members at about the same time, so an exit would stop the cluster.
    """
    while True:
        try:
            return await work()
        except Exception:
            log.exception("%s failed, and starts again in %g s", subject, RESTART_S)
        await asyncio.sleep(RESTART_S)
