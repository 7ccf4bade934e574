"""Symbolic records: the dataclasses of ``spec``, with fields that branch when they are read."""

from collections.abc import Mapping
from dataclasses import fields
from types import FunctionType
from typing import Any

from model_check.raft.proof.symbolic.execution.executor import path
from spec._util import fast_replace


class Record:
    """A record of ``spec`` with lazy fields, which branch only when a rule reads them."""

    def __init__(self, kind: type, parts: Mapping[str, Any]) -> None:
        """Create a record from all of its fields. A function in ``parts`` is a lazy field."""
        self.kind = kind
        self.parts = {f.name: parts[f.name] for f in fields(kind)}

    __class__ = property(lambda self: self.kind)

    def __getattr__(self, name: str) -> Any:
        if name not in self.parts:
            raise AttributeError(name)
        part = self.parts[name]
        if type(part) is not FunctionType:
            return part
        read = path().read
        if part not in read:
            read[part] = part()
        return read[part]

    def __eq__(self, other: object) -> bool:
        pairs = ((getattr(self, f.name), getattr(other, f.name)) for f in fields(self.kind))
        return isinstance(other, self.kind) and all(a is b or a == b for a, b in pairs)

    def __repr__(self) -> str:
        return f"{self.kind.__name__}({self.parts})"


def replace(record: Any, /, **changes: Any) -> Any:
    """Replace fields like ``spec._util.fast_replace.replace``, without evaluating lazy ones."""
    if type(record) is Record:
        return Record(record.kind, {**record.parts, **changes})
    return fast_replace.replace(record, **changes)
