"""Check that what a call or a read has returned does not change later."""

from copy import deepcopy

from impl.embedding.codec.comparison import difference
from impl.embedding.codec.recursion import with_deep_stack


class KeptResults:
    """Results as the library has returned them, each with a copy from that moment."""

    def __init__(self) -> None:
        self._kept: list[tuple[str, object, object]] = []

    def keep(self, request: str, result: object) -> None:
        """Keep a result, which the caller must not change."""
        self._kept.append((request, result, with_deep_stack(deepcopy, result)))

    def check(self) -> None:
        """Raise ``AssertionError`` if a result differs from its copy."""
        for request, result, copy in self._kept:
            if (path := difference(result, copy)) is not None:
                raise AssertionError(f"what {request} has returned changes later, in result{path}")
