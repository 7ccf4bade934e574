"""Parse ``--set NAME=VALUE``. A value is read as the type of the value that it replaces."""

import ast
from collections.abc import Sequence
from typing import Any

from model_check.core.values import FROZEN_DICTS
from model_check.diagnostics.usage import UsageError

WORDS = {"true": True, "false": False, "null": None}
COLLECTIONS: dict[type, Any] = {
    **{kind: kind for kind in (tuple, list, set, frozenset)},
    range: tuple,
}
"""The type of a new value, by the type of the default."""
MAPPINGS = dict, *FROZEN_DICTS


def split_settings(given: Sequence[str]) -> dict[str, str]:
    """Return the text of each value by its name."""
    settings = {}
    for text in given:
        name, equals, value = (part.strip() for part in text.partition("="))
        if not equals or not name.isidentifier():
            raise UsageError(f"--set {text}: write NAME=VALUE, as in --set servers=5")
        settings[name] = value
    return settings


def parse_value(name: str, text: str, default: object) -> Any:
    """Return a Python literal, in which a bare word is a string or one of ``WORDS``.

    Raises ``UsageError`` if the value cannot take the place of ``default``.
    """
    is_collection = type(default) in COLLECTIONS or type(default) in MAPPINGS
    has_brackets = text.startswith(("(", "[", "{")) and not isinstance(default, str)
    value: Any = text
    try:
        tree = ast.parse(text, mode="eval").body
        if is_collection or has_brackets or isinstance(tree, ast.Name):
            tree = _BareWords().visit(tree)
        if type(default) in COLLECTIONS and isinstance(tree, ast.Set):
            tree = ast.Tuple(tree.elts)  # in the order in which it was written
        value = ast.literal_eval(tree)
    except ValueError, SyntaxError, TypeError:
        if has_brackets:
            raise UsageError(f"--set {name}={text}: cannot parse it; quote its strings") from None
    try:
        return _converted(value, default)
    except TypeError:
        wanted = "true or false" if isinstance(default, bool) else "a number"
        if is_collection:
            example = "{a: 1, b: 2}" if type(default) in MAPPINGS else "[a, b]"
            wanted = f"a {type(default).__name__}, such as {example}"
        raise UsageError(f"--set {name}={text}: give {wanted}") from None


def _converted(value: Any, default: Any) -> Any:
    """Return a value as the same type of collection as the default; raises ``TypeError``."""
    kind = type(default)
    if kind in COLLECTIONS and value is not None:
        if type(value) not in COLLECTIONS and value != {}:
            raise TypeError
        kinds = {*map(type, default)}
        if len(kinds) == 1 and kinds <= COLLECTIONS.keys():
            value = [_converted(inner, next(iter(default))) for inner in value]
        return COLLECTIONS[kind](value)
    if kind in MAPPINGS and value is not None:
        if not isinstance(value, dict):
            raise TypeError
        return kind(value)
    if isinstance(default, int | float) and isinstance(value, str):
        raise TypeError  # any non-empty string would count as true
    return value


class _BareWords(ast.NodeTransformer):
    def visit_Name(self, node: ast.Name) -> ast.Constant:
        return ast.Constant(WORDS.get(node.id.lower(), node.id))
