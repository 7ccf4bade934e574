"""Frees large structures incrementally, and returns the memory to the operating system.

Freeing millions of objects at once would stall the event loop, so a thread does it.
"""

from __future__ import annotations

import ctypes
import time
from collections.abc import Callable
from threading import Lock, Thread

PAUSE_S = 0.001
_turn = Lock()

_give_back: Callable[[int], int] = getattr(ctypes.CDLL(None), "malloc_trim", lambda kept: 0)
"""Only glibc retains freed memory. Trimming blocks all allocation, for 0.1 s per gigabyte."""


def free(things: list[object], times: int = 1) -> None:
    """Empty ``things`` in a background thread; it must hold the only references to its items.

    The heap is trimmed in ``times`` steps. Several steps suit large blocks. With small blocks among
    live ones, each step would take as long as the last and release little.
    """
    Thread(target=_free, args=(things, times), name="freeing", daemon=True).start()


def _free(things: list[object], times: int) -> None:
    part = 1 + len(things) // times
    with _turn:
        while things:
            del things[-1]
            if len(things) % part == 0:
                _give_back(0)
            time.sleep(PAUSE_S)
