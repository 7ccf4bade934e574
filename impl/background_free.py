"""Frees what is large, a little at a time, and then gives the memory back to the system.

To free millions of objects in one go takes long. A thread does it, so that the event loop goes on.
"""

from __future__ import annotations

import ctypes
import time
from collections.abc import Callable
from threading import Lock, Thread

PAUSE_S = 0.001
_turn = Lock()

_give_back: Callable[[int], int] = getattr(ctypes.CDLL(None), "malloc_trim", lambda kept: 0)
"""Only glibc keeps what is free. Nobody gets memory while it gives back: 0.1 s for a gigabyte."""


def free(things: list[object], times: int = 1) -> None:
    """Free what nobody has but this list, which is empty in the end.

    Large blocks are given back in several ``times``. With small ones between others that are still
    in use, each would take as long as the last, and find little.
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
