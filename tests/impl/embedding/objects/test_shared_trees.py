"""References leave checksums as they are, and a tree that cannot have them is refused at once."""

from dataclasses import dataclass, field
from typing import Any
from unittest.mock import patch
from zlib import crc32

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from checked_raft import CommandRaised, command
from impl.consensus.storage.files import StorageError
from impl.embedding.classes import result_encoding, versions
from impl.embedding.classes.schema import Schema
from impl.embedding.objects.dataclass_state_machine import ObjectMachine
from tests.impl.embedding.objects.test_repeats import digest_of, holding, restored

# --- Checksums ------------------------------------------------------------------------------------

LIKE_A_REFERENCE = b"\xd6\x71\x00\x00\x00\x00\xd8\x71"
NODES = st.lists(
    st.tuples(
        st.sampled_from([list, tuple, dict]),
        st.sampled_from([b"", LIKE_A_REFERENCE, bytes(200)]),
        st.lists(st.integers(0, 3), max_size=3),
    ),
    min_size=1,
    max_size=9,
)
"""Each node has a class, a text, and how far back its children are."""


def graph_of(nodes) -> list:
    built = []
    for kind, text, children in nodes:
        parts = [text, *(built[-1 - back % len(built)] for back in children if built)]
        built.append(dict(enumerate(parts)) if kind is dict else kind(parts))
    return built


def unshared(value):
    if isinstance(value, dict):
        return {key: unshared(item) for key, item in value.items()}
    return value if isinstance(value, bytes) else type(value)([*map(unshared, value)])


def checksums_of(items, copied_bytes, budget=8192):
    with (
        patch("impl.embedding.codec.repeats.COPIED_BYTES", copied_bytes),
        patch("impl.embedding.codec.pieces.BUDGET", budget),
    ):
        digest = digest_of(holding(list[Any], items))
    assert (digest.problems, len(digest.checksums)) == ([], 1)
    return digest.checksums


LIMITS = st.sampled_from([0, 500, 1 << 20]), st.sampled_from([2, 8192])


@settings(max_examples=150, deadline=None)
@given(NODES, *LIMITS)
def test_a_checksum_is_that_of_the_tree_whatever_is_shared(nodes, copied_bytes, budget):
    """The encoding of a tree without any sharing is what release 0.12 computes, too."""
    tree = unshared(graph_of(nodes))
    expected = crc32(holding(list[Any]).schema.fields["items"].encode(tree))
    assert [*checksums_of(graph_of(nodes), copied_bytes, budget).values()] == [expected]
    assert checksums_of(graph_of(nodes), copied_bytes, budget) == checksums_of(tree, 0)


@settings(max_examples=150, deadline=None)
@given(NODES, *LIMITS, st.data())
def test_a_planted_divergence_is_found(nodes, copied_bytes, budget, data):
    at = data.draw(st.integers(0, len(nodes) - 1))
    kind, text, children = nodes[at]
    changes = [(kind, text + b"!", children), (kind, text, [*children, 0]), (kind, text, [])]
    other = graph_of([*nodes[:at], data.draw(st.sampled_from(changes)), *nodes[at + 1 :]])
    own, theirs = (checksums_of(each, copied_bytes, budget) for each in (graph_of(nodes), other))
    assert own.keys() == theirs.keys()
    assert (own == theirs) == (graph_of(nodes) == other)


@settings(max_examples=100, deadline=None)
@given(NODES, *LIMITS)
def test_a_shared_state_comes_back(nodes, copied_bytes, budget):
    with (
        patch("impl.embedding.codec.repeats.COPIED_BYTES", copied_bytes),
        patch("impl.embedding.codec.pieces.BUDGET", budget),
    ):
        assert restored(holding(list[Any], graph_of(nodes))).state.items == graph_of(nodes)


# --- Exponential sharing --------------------------------------------------------------------------


@dataclass
class Task:
    """It can have references."""

    needs: list[Task]


@dataclass
class Checked:
    """Its own code runs in decoding."""

    needs: list[Checked]

    def __post_init__(self):
        pass


@dataclass
class Derived:
    """Its own code also derives an attribute."""

    needs: list[Derived]

    def __post_init__(self):
        self.count = len(self.needs)


@dataclass
class Either:
    """Each list has to be tried with both types."""

    needs: list[Either] | list[str]


class Struct(msgspec.Struct):
    """msgspec encodes it."""

    needs: list[Struct]


def tasks_of(make, count=60) -> list:
    """Return objects that each refer to the two before them. As a tree, they are 10**12."""
    tasks = []
    for _ in range(count):
        tasks.append(make(tasks[-2:]))
    return tasks


ORDERS = pytest.mark.parametrize("order", [list, reversed], ids=["small first", "large first"])


@pytest.mark.slow
@ORDERS
@pytest.mark.parametrize(
    ("hint", "make"),
    [(list[Task], Task), (list[Task] | list[str], Task), (list[Either], Either), (Any, list)],
)
def test_exponential_sharing_is_kept_where_references_are_possible(hint, make, order):
    machine = holding(hint, [*order(tasks_of(make))])
    reader = restored(machine)
    assert digest_of(machine).size < 4 << 20
    assert digest_of(reader).checksums == digest_of(machine).checksums != {}
    *_, before, last = order(reader.state.items)
    assert getattr(last, "needs", last)[-1] is before


@pytest.mark.slow
@ORDERS
@pytest.mark.parametrize(
    ("hint", "make"),
    [(Any, tuple), *((list[kind], kind) for kind in (Checked, Derived, Struct))],
)
def test_exponential_sharing_is_refused_elsewhere_in_a_field(hint, make, order):
    machine = holding(hint, [*order(tasks_of(make))])
    (problem,) = digest_of(machine).problems
    assert "Shop.items" in problem
    assert "refer to those by an ID" in problem
    with pytest.raises(StorageError, match=r"Shop\.items"):
        [*machine.snapshot()]


@pytest.mark.slow
def test_exponential_sharing_is_refused_while_a_member_cannot_read_references():
    machine = holding(list[Task], tasks_of(Task))
    machine.coordination.announce(1, {versions.POSITIONS: []})
    with pytest.raises(StorageError, match=r"Shop\.items.* refer to those by an ID"):
        [*machine.snapshot()]


MAKERS = {"Task": Task, "Either": Either, "Struct": Struct, "list": list}


@dataclass
class Planner:
    """It takes, returns and raises what is shared."""

    unused: list[int] = field(default_factory=list)

    @command
    def take(self, tasks: Task | Either | Struct | list[Any]) -> None: ...

    @command
    def give(self, name: str) -> Task | Either | Struct | list[Any]:
        return tasks_of(MAKERS[name])[-1]

    @command
    def fail(self, name: str) -> None:
        raise ValueError(tasks_of(MAKERS[name])[-1])


@pytest.mark.slow
@pytest.mark.parametrize("name", MAKERS)
def test_exponential_sharing_is_refused_in_a_call(name):
    machine = ObjectMachine(Schema(Planner))

    def call(command, *args):
        command = machine.schema.commands[command]
        _, form, data = command.encode(args, {})
        return result_encoding.unpack(command, machine.invoke(command, machine.state, form, data))

    with pytest.raises(TypeError, match=r"tasks.* of Planner\.take: .* by an ID"):
        call("take", tasks_of(MAKERS[name])[-1])
    with pytest.raises(CommandRaised, match=r"cannot return its result.* by an ID"):
        call("give", name)
    with pytest.raises(ValueError, match=r"^\n?raised by the command"):
        call("fail", name)


def test_a_chain_of_copies_is_not_written_deeper_than_it_can_be_read():
    chain = [()]
    for _ in range(700):
        chain.append((chain[-1],))
    with pytest.raises(StorageError, match="nested too deeply"):
        [*holding(list[Any], chain).snapshot()]
