"""An annotation means what it did before Python 3.14, and only the needed ones are evaluated."""

from dataclasses import dataclass, field
from datetime import date
from typing import TYPE_CHECKING, ClassVar

import msgspec
import pytest

from checked_raft import command
from impl.embedding.classes import versions
from impl.embedding.classes.schema import Schema
from tests.impl.embedding.classes.test_class_changes import board

if TYPE_CHECKING:
    from fractions import Fraction


@dataclass(slots=True)
class Event:
    """A default hides a type."""

    date: date | None = None


@dataclass
class Diary:
    """A method hides a type, and a constant has one that is not imported."""

    RATE: ClassVar[Fraction | None] = None
    events: list[Event] = field(default_factory=list)

    @command
    def list(self, days: list[date]) -> None: ...


def test_methods_and_defaults_hide_no_type():
    schema = Schema(Diary)
    assert schema.fields["events"].children["item"].children["date"].name == "None | date"
    assert schema.commands["list"].parameters == {"days": list[date]}


def test_an_annotation_that_is_needed_is_named():
    @dataclass
    class Till:
        @command
        def pay(self, share: list[Fraction]) -> None: ...

    with pytest.raises(TypeError, match=r"share of Till\.pay .*'Fraction'.*TYPE_CHECKING"):
        Schema(Till)


def test_the_order_of_a_union_in_a_struct_is_no_change():
    one, other, wider = (
        Schema(board(msgspec.defstruct("Ticket", [("key", hint)])))
        for hint in (int | str, str | int, int | str | None)
    )
    versions.check_types(one, other.types)
    with pytest.raises(Exception, match="definition of Ticket has changed"):
        versions.check_types(one, wider.types)
