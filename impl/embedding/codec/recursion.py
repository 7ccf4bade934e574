"""Make the depth of recursion independent of how much of Python's stack a caller has used."""

from __future__ import annotations

import os
import re
import sys
import threading
from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

R = TypeVar("R")
Arguments = TypeVarTuple("Arguments")

MAX_DEPTH = 1200
"""How deep arrays and maps may be nested. Some releases of Python 3.12 allow C code only 1,500."""
FRAMES_PER_LEVEL = 6
"""More than any codec, or ``copy.deepcopy``, needs."""
MAX_LIMIT = 2**31 - 1
DEPTH_IN_ERROR = re.compile(r"depth (\d+)")

_changing_limit = threading.RLock()
"""All threads share the recursion limit."""


def _reset_lock() -> None:
    global _changing_limit
    _changing_limit = threading.RLock()


os.register_at_fork(after_in_child=_reset_lock)


def recursion_limit() -> int:
    """Return the limit that the program has set."""
    with _changing_limit:
        return sys.getrecursionlimit()


def with_frames(frames: int, function: Callable[[*Arguments], R], *args: *Arguments) -> R:
    """Call a function with a recursion limit that is ``frames`` beyond the current depth."""
    with _changing_limit:
        before = sys.getrecursionlimit()
        sys.setrecursionlimit(before)  # raises now if the stack is too deep to restore the limit
        sys.setrecursionlimit(limit := min(_depth() + frames, MAX_LIMIT))
        try:
            return function(*args)
        finally:
            if sys.getrecursionlimit() == limit:  # otherwise the program has set one meanwhile
                sys.setrecursionlimit(before)


def _depth() -> int:
    """Return the depth as the interpreter counts it: in Python 3.11, with the calls of C code."""
    try:
        sys.setrecursionlimit(1)
    except RecursionError as error:  # nothing else reveals that number
        return int(DEPTH_IN_ERROR.findall(str(error))[0])
    raise AssertionError("the limit is below the depth of any call")


def with_deep_stack(function: Callable[[*Arguments], R], *args: *Arguments) -> R:
    """Call a function that walks a value, and that can be repeated without harm.

    If it reaches the recursion limit, it is called again while that limit is raised.
    """
    try:
        return function(*args)
    except RecursionError:
        pass
    return with_frames(recursion_limit() + FRAMES_PER_LEVEL * MAX_DEPTH, function, *args)
