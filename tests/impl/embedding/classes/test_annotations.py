"""An annotation means what it did before Python 3.14, and only the needed ones are evaluated."""

from collections import Counter
from dataclasses import dataclass, field
from datetime import date
from typing import TYPE_CHECKING, ClassVar, Never

import msgspec
import pytest
from typing_extensions import TypedDict

from checked_raft import command
from impl.embedding.classes import versions
from impl.embedding.classes.schema import Schema
from tests.impl.embedding.classes.test_class_changes import board
from tests.impl.embedding.classes.test_sentinels import run
from tests.impl.embedding.objects.test_repeats import digest_of, holding, restored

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


type Row[*Ts] = tuple[str, *Ts]


class Open(TypedDict, extra_items=int):
    """It may have any keys."""

    name: str


@pytest.mark.parametrize(
    ("hint", "remedy"),
    [
        (tuple[str, *tuple[int, ...]], "without a star"),
        (Row[int, int], "without a star"),
        (Open, "extra_items: remove that"),
    ],
)
def test_an_annotation_that_cannot_be_kept_is_refused_at_the_start(hint, remedy):
    with pytest.raises(TypeError, match=rf"Shop\.items.*{remedy}"):
        holding(list[hint])


def test_a_default_that_cannot_be_kept_is_refused_at_the_start():
    class Table(Counter):
        """It can be a default, since it has a hash."""

        __hash__ = object.__hash__

    @dataclass
    class Poll:
        votes: dict[str, int] = Table()  # noqa: RUF009

    @dataclass
    class Site:
        votes: dict[str, int] = field(default_factory=Counter)

        @command
        def vote(self) -> None: ...

    with pytest.raises(TypeError, match=r"default of Site\.votes .*Counter.*plain dict"):
        Schema(Site)
    with pytest.raises(TypeError, match=r"default of Poll\.votes .*Table.*plain dict"):
        holding(list[Poll])


@dataclass
class Box[T = Event]:
    """Its type variable has a default, and is quoted."""

    items: list[T] = field(default_factory=list)

    @command
    def put(self, item: "T") -> "T":  # noqa: UP037
        return item

    @command
    def refuse(self) -> Never:
        raise ValueError


def test_a_type_variable_stands_for_its_default():
    assert run(Box, "put", Event(date.min)) == Event(date.min)
    assert restored(holding(Box, Box([Event()]), Box)).state.items == Box([Event()])


@pytest.mark.parametrize("hint", [list[int], list[int] | None])
def test_a_tuple_that_stands_for_a_list_is_kept(hint):
    """It comes from a default, as in ``tags: list[int] = ()``."""
    machine = holding(dict[str, hint], {"a": (), "b": (1, 2), "c": [1, 2]}, dict)
    assert digest_of(machine).problems == []
    assert restored(machine).state.items == machine.state.items
