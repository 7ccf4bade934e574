"""Make the depth of a value independent of how much of Python's stack a caller has used."""

import os
import sys
import threading
from collections.abc import Callable

MAX_DEPTH = 1200
"""How deep arrays and maps may be nested. The previous release reads no more."""
FRAMES_PER_LEVEL = 8
"""More than any codec, or ``copy.deepcopy``, needs."""
MAX_LIMIT = 2**31 - 1

_changing_limit = threading.RLock()
"""All threads share the recursion limit."""


def _reset_lock() -> None:
    global _changing_limit
    _changing_limit = threading.RLock()


os.register_at_fork(after_in_child=_reset_lock)


def with_deep_stack[*Arguments, R](function: Callable[[*Arguments], R], *args: *Arguments) -> R:
    """Call a function that walks a value, and that can be repeated without harm.

    If it reaches the recursion limit, it is called again while that limit is raised.
    """
    try:
        return function(*args)
    except RecursionError:
        pass
    with _changing_limit:
        before = sys.getrecursionlimit()
        sys.setrecursionlimit(before)  # raises now if the stack is too deep to restore the limit
        sys.setrecursionlimit(limit := min(before + FRAMES_PER_LEVEL * MAX_DEPTH, MAX_LIMIT))
        try:
            return function(*args)
        finally:
            if sys.getrecursionlimit() == limit:  # otherwise the program has set one meanwhile
                sys.setrecursionlimit(before)
