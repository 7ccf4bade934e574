"""Generate the inner loops of codecs from templates, as ``dataclasses`` does with its methods.

A function call for each field or item would cost several times what msgspec needs to write it.
Only names of fields enter the source, and never data.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import date, timedelta
from decimal import Decimal
from functools import cache
from types import NoneType
from typing import Any
from uuid import UUID

CLASSES = {kind.__name__: kind for kind in (NoneType, Decimal, UUID, date, timedelta)}
"""The classes that a ``Codec.plain_test`` may name, beside the built-in ones."""

ALL_PASS = """
def all_pass(items):
    for item in items:
        if not ({test}):
            return False
    return True
"""
OTHER_KEYS = """
def other_keys(mapping):
    keys = []
    for key, item in mapping.items():
        if not ({test}):
            keys.append(key)
    return keys
"""


def compile_function(source: str, names: Mapping[str, object]) -> Any:
    """Return the one function that a source defines, with ``names`` as its global variables."""
    defined: dict[str, Any] = {}
    exec(compile(source, "<checked_raft codec>", "exec"), {**CLASSES, **names}, defined)
    (function,) = defined.values()
    return function


@cache
def all_pass(test: str) -> Callable[[Iterable[Any]], bool]:
    """Return a function that checks an expression for each ``item`` of its argument."""
    function: Callable[[Iterable[Any]], bool] = compile_function(ALL_PASS.format(test=test), {})
    return function


@cache
def other_keys(test: str) -> Any:
    """Return a function that lists the keys of a dict whose ``item`` fails a test."""
    return compile_function(OTHER_KEYS.format(test=test), {})
