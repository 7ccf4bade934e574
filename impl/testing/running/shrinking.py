"""Delta debugging: reduce a failing sequence to the items that the failure needs."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import TypeVar

T = TypeVar("T")


def minimize(items: Sequence[T], fails: Callable[[Sequence[T]], bool]) -> Sequence[T]:
    """Return a subsequence that still fails, and passes without any one of its items.

    It tries to drop all items at once, then each half, each quarter, and so on.
    """
    size = len(items)
    while size:
        start, before = 0, len(items)
        while start < len(items):
            fewer = [*items[:start], *items[start + size :]]
            if fails(fewer):
                items = fewer
            else:
                start += size
        if size > 1 or len(items) == before:
            size //= 2
    return items


def signature(failure: str) -> str:
    """Return the start of a failure's message, without the numbers that vary between runs."""
    return re.sub(r"\W*\d+\W*", " ", failure)[:20]
