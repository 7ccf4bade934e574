"""Call a function periodically in the main thread, in the middle of whatever runs there."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

TIMERS = {signal.ITIMER_REAL: signal.SIGALRM, signal.ITIMER_PROF: signal.SIGPROF}
"""The interval timers in order of preference, with their signals. The second counts CPU time."""


@contextmanager
def every(seconds: float, function: Callable[[], None]) -> Iterator[None]:
    """Call ``function`` periodically during the block, until it raises an exception into the block.

    Nothing is called in other threads, which get no signals, or if the program uses both timers.
    """
    timer = next((timer for timer in TIMERS if signal.getitimer(timer) == (0, 0)), None)
    if timer is None or threading.current_thread() is not threading.main_thread():
        yield
        return

    def on_signal(*_: object) -> None:
        try:
            function()
        except BaseException:
            signal.setitimer(timer, 0)  # whatever handles the exception must not be interrupted
            raise

    previous = signal.signal(TIMERS[timer], on_signal)
    try:
        signal.setitimer(timer, seconds, seconds)
        yield
    finally:
        try:
            signal.setitimer(timer, 0)
        finally:
            signal.signal(TIMERS[timer], previous)
