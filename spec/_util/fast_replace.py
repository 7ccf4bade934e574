"""A faster ``dataclasses.replace``; it is independent of Raft.

``replace`` does what ``dataclasses.replace`` does, for frozen dataclasses with slots, in a fifth of
the time: a server makes a dozen copies for each entry of its log. The fields of a frozen record
cannot be set. So it begins as a *draft*, of a subclass whose fields can be set, and becomes a
record when they are filled. The functions that do so are generated when the first record of a class
is made, as ``dataclasses`` generates a constructor.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields
from functools import cache
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from dataclasses import replace as replace  # so that the types of the fields are checked

OBJECT_METHODS = ("__init__", "__setattr__", "__delattr__")
"""The methods that a draft takes from ``object``, to bypass the frozen class's checks."""


@cache
def _copier(kind: type) -> Callable[[Any, dict[str, Any]], Any]:
    """Return a function that copies a record of this class, with ``changes`` to its fields."""
    copied: Callable[[Any, dict[str, Any]], Any] = _compile(
        kind,
        "def written(record, changes):",
        "    draft = _Draft()",
        *(f"    draft.{field.name} = record.{field.name}" for field in fields(kind)),
        "    for name, value in changes.items():",
        "        _set(draft, name, value)",
        "    draft.__class__ = _kind",
        "    return draft",
    )
    return copied


def maker(kind: type) -> Callable[..., Any]:
    """Return a function that makes a record of this class from its field values, in order."""
    names = [field.name for field in fields(kind)]
    return _compile(
        kind,
        f"def written({', '.join(names)}):",
        "    _draft = _Draft()",
        *(f"    _draft.{name} = {name}" for name in names),
        "    _draft.__class__ = _kind",
        "    return _draft",
    )


def _compile(kind: type, *lines: str) -> Callable[..., Any]:
    """Compile generated source for a function that builds a frozen record of class ``kind``.

    The source sets the fields on ``_Draft``, a mutable subclass.
    """
    of_object = {name: getattr(object, name) for name in OBJECT_METHODS}
    draft = type(kind)(kind.__name__, (kind,), {"__slots__": (), **of_object})
    names: dict[str, Any] = {"_Draft": draft, "_kind": kind, "_set": setattr}
    exec("\n".join(lines), names)
    written: Callable[..., Any] = names["written"]
    return written


if not TYPE_CHECKING:

    def replace(record: Any, /, **changes: Any) -> Any:
        """Return a copy of ``record`` with the fields named in ``changes`` replaced."""
        return _copier(type(record))(record, changes)
