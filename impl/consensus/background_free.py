"""Frees large structures incrementally, and returns the memory to the operating system.

Freeing millions of objects at once would stall the event loop, so a thread does it.
"""

import ctypes
import platform
import time
from collections.abc import Callable
from threading import Lock, Thread

PAUSE_S = 0.001
LARGE_BLOCK = 1 << 20
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_lock = Lock()

_malloc_trim: Callable[[int], int] = getattr(ctypes.CDLL(None), "malloc_trim", lambda kept: 0)
"""Only glibc retains freed memory. Trimming blocks all allocation, for 0.1 s per gigabyte."""


def map_large_blocks() -> None:
    """Make glibc return each large block to the system when it is freed.

    By default it moves blocks of up to 32 MB into its heaps, where they leave holes.
    """
    if platform.libc_ver()[0] == "glibc":
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(_M_MMAP_THRESHOLD, LARGE_BLOCK)
        mallopt(_M_TRIM_THRESHOLD, 8 * LARGE_BLOCK)


def free(objects: list[object], steps: int = 1) -> None:
    """Free the items of ``objects`` in a background thread, to avoid pausing the event loop.

    The list must hold the only references to them. The heap is trimmed in ``steps`` steps. Several
    steps suit large blocks. With small blocks among live ones, each step would take as long as the
    last and release little.
    """
    try:
        Thread(target=_free, args=(objects, steps), name="freeing", daemon=True).start()
    except RuntimeError:  # the process may have no more threads, and a pause is the lesser harm
        objects.clear()


def _free(objects: list[object], steps: int) -> None:
    part = 1 + len(objects) // steps
    with _lock:
        while objects:
            del objects[-1]
            if len(objects) % part == 0:
                _malloc_trim(0)
            time.sleep(PAUSE_S)
