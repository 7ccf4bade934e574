"""Make the depth of a value independent of how much of Python's stack its caller has used."""

from __future__ import annotations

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

_changing_limit = threading.RLock()


def with_deep_stack(function: Callable[[*Arguments], R], *args: *Arguments) -> R:
    """Call a function that walks a value, and that can be repeated without harm.

    If it reaches the recursion limit, it is called again while that limit is raised.
    """
    try:
        return function(*args)
    except RecursionError:
        pass
    with _changing_limit:
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(limit)  # raises now if the stack is too deep to restore the limit
        sys.setrecursionlimit(limit + FRAMES_PER_LEVEL * MAX_DEPTH)
        try:
            return function(*args)
        finally:
            sys.setrecursionlimit(limit)
