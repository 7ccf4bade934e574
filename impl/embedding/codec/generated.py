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
    for item, value in mapping.items():
        if not ({key_test}):
            return None
        key, item = item, value
        if not ({item_test}):
            keys.append(key)
    return keys
"""
SMALL_TREE = 64
COUNT_IF_PLAIN = """
def count_if_plain(root):
    count, containers = 1, [root]
    for items in containers:  # the list grows meanwhile
        kind = type(items)
        if kind is not dict and kind is not list or (count := count + len(items)) > {limit}:
            return 0
        if kind is dict:
            for item in items:
                if not ({test}):
                    return 0
            items = items.values()
        for item in items:
            if not ({test}):
                containers.append(item)
    return count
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
def other_keys(key_test: str, item_test: str) -> Any:
    """Return a function that lists the keys whose items fail a test; ``None`` if a key fails."""
    return compile_function(OTHER_KEYS.format(key_test=key_test, item_test=item_test), {})


def tree_counter(test: str) -> Any:
    """Return a function that counts the values in nested lists and dicts whose leaves pass a test.

    It returns 0 for any other value, and for more than ``SMALL_TREE`` values.
    """
    return compile_function(COUNT_IF_PLAIN.format(test=test, limit=SMALL_TREE), {})
