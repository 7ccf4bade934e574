"""Observe the calls of one object's method, without changing the class or what the method does."""

from collections.abc import Callable
from functools import partial


def tap(owner: object, method: str, wrapper: Callable[..., object]) -> None:
    """Let ``wrapper`` take the calls of a method. Its first argument is the original method."""
    setattr(owner, method, partial(wrapper, getattr(owner, method)))
