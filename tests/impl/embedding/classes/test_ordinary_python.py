"""Mutable defaults, generic base classes and recursive aliases in a replicated class."""

import enum
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, field, make_dataclass
from decimal import Decimal
from typing import Any, Generic, List, LiteralString, Optional, Self, TypeVar, Union  # noqa: UP035

import pytest
from hypothesis import settings

from checked_raft import command
from checked_raft.testing import state_machine
from impl.embedding.classes import versions
from impl.embedding.classes.commands import GENERAL, OWN_DEFAULTS
from impl.embedding.classes.schema import Schema
from impl.embedding.codec.hints import codec_of
from impl.errors import Unavailable
from tests.impl.embedding.codec.generated_types import picture

T = TypeVar("T")
Json = Union[None, bool, int, float, str, list["Json"], dict[str, "Json"]]  # noqa: UP007
Tree = dict[str, Optional["Tree"]]
Endless = Union[int, "Endless"]


def board_class():
    @dataclass
    class Board:
        cards: dict[str, list[str]] = field(default_factory=dict)

        @command
        def add(self, card: str, tags: list[str] = []) -> None:  # noqa: B006
            self.cards[card] = tags

        @command
        def tag(self, card: str, tag: str) -> None:
            self.cards[card].append(tag)

    return Board


def state_after(schema, calls):
    state = schema.kind()
    for name, form, data in calls:
        schema.commands[name].run(state, schema.commands[name].decode(form, data))
    return state


@pytest.mark.parametrize(
    ("form", "rest", "tags"),
    [(GENERAL, b"", ["urgent"]), (OWN_DEFAULTS - 1, b"\x90", [])],
    ids=["shared by 0.8", "copied by 0.9 to 0.11"],
)
def test_logged_calls_get_a_mutable_default_as_they_did(form, rest, tags):
    schema, length = Schema(board_class()), b"\x92" if rest else b"\x91"
    a, b = (("add", form, length + card + rest) for card in (b"\xa1a", b"\xa1b"))
    calls = [a, schema.commands["tag"].encode(("a", "urgent"), {}), b]
    assert state_after(schema, calls).cards == {"a": ["urgent"], "b": tags}
    assert Schema(schema.kind).types == schema.types


class Size(enum.Enum):
    """An argument of a type variable."""

    SMALL = 1


@dataclass
class Job:
    """Another."""

    number: int


@dataclass
class RushJob(Job):
    """One for a variable with a bound."""

    reason: str = ""


def queue_class(variable=T):
    @dataclass
    class Queue(Generic[variable]):
        items: list[variable] = field(default_factory=list)

        @command
        def put(self, value: variable) -> variable:
            self.items.append(value)
            return value

    return Queue


def subclass_of(base):
    @dataclass
    class Jobs(base):
        pass

    return Jobs


def taking(hint):
    def put(self, value: hint) -> hint:
        self.items.append(value)
        return value

    items = "items", list[hint], field(default_factory=list)
    return make_dataclass("Shop", [items], namespace={"put": command(put), "__module__": __name__})


WORKING = {
    "generic": (subclass_of(queue_class()[Job]), Job(1)),
    "generic, as before": (subclass_of(queue_class()[Job]), Decimal(1)),
    "generic, twice": (subclass_of(subclass_of(queue_class()[Job])), Job(1)),
    "generic, nested": (subclass_of(queue_class()[dict[Size, list[Job]]]), {Size.SMALL: [Job(1)]}),
    "bound": (subclass_of(queue_class(TypeVar("B", bound=Job))[RushJob]), RushJob(1, "late")),
    "protocol": (subclass_of(queue_class(TypeVar("H", bound=Hashable))[Size]), Size.SMALL),
    "Json": (taking(Json), {"a": [1, None, {"b": [[2.5, "c"]]}]}),
    "Tree": (taking(Tree), {"a": {"b": {"c": {"d": None}}}}),
    "LiteralString": (taking(LiteralString), "a"),
    "Sequence | list": (taking(Sequence[int] | list[int]), [1]),
    "list | Sequence": (taking(list[int] | Sequence[int]), (1,)),
    "Sequence | bare list": (taking(Sequence[Any] | list), [1]),
    "old spellings": (taking(Sequence[List[int]] | list[list[int]]), ([1],)),  # noqa: UP006
    "Mapping | dict": (taking(Mapping[str, int] | dict[str, int]), {"a": 1}),
}


@pytest.mark.parametrize("name", WORKING)
def test_an_ordinary_annotation_carries_its_value(name):
    kind, value = WORKING[name]
    schema = Schema(kind)
    put, items = schema.commands["put"], schema.fields["items"]
    state = state_after(schema, [put.encode((value,), {})])
    assert picture(items.decode(items.encode(state.items))) == picture([value])
    assert picture(put.result.decode(put.result.encode(value))) == picture(value)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["generic", "generic, nested", "Json", "Sequence | list"])
def test_such_a_class_passes_its_generated_test(name):
    case = state_machine(WORKING[name][0]).TestCase
    case.settings = settings(case.settings, max_examples=1, stateful_step_count=5)
    case().runTest()


@pytest.mark.parametrize("argument", [Job, Decimal, tuple[int, int], set[int]], ids=str)
def test_data_of_a_generic_class_stays_readable_although_it_was_stored_as_any(argument):
    base = queue_class()
    stored, own = Schema(subclass_of(base)), Schema(subclass_of(base[argument]))
    versions.check_types(own, stored.types)
    versions.check_types(stored, own.types)
    values = [Decimal(1), (1, 2), "text"]
    assert own.fields["items"].decode(stored.fields["items"].encode(values)) == values


def test_a_job_waits_for_the_members_that_take_the_variable_for_any():
    base = queue_class()
    put = Schema(subclass_of(base[list[Job]])).commands["put"]
    peers = {2: versions.announcement_of(Schema(subclass_of(base)), [])}
    versions.check_readable_by_all(put, put.encode(([],), {}), peers)
    with pytest.raises(Unavailable):
        versions.check_readable_by_all(put, put.encode(([Job(1)],), {}), peers)


@pytest.mark.parametrize(
    ("build", "remedy"),
    [
        (lambda: Schema(queue_class()[Job]), "define a subclass of it"),
        (lambda: Schema(taking(Self)), "name the class, in quotes"),
        (lambda: codec_of(Endless, globals()), "contains itself outside of a list"),
        (lambda: codec_of(list[Sequence[int]] | list[list[int]]), "keep only the more general"),
    ],
)
def test_another_annotation_gets_a_remedy(build, remedy):
    with pytest.raises(TypeError, match=remedy):
        build()
