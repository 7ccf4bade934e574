"""Objects that a field holds many times, and a snapshot that the object refuses."""

from collections import Counter
from dataclasses import dataclass, field, make_dataclass
from enum import StrEnum
from itertools import product
from typing import Any

import msgspec
import pytest

from checked_raft import Unavailable, command
from checked_raft.testing import Simulation
from impl.consensus.node.snapshots.compaction import Compaction
from impl.consensus.storage.files import StorageError
from impl.embedding.classes import versions
from impl.embedding.classes.schema import Schema
from impl.embedding.member.base_state_machine import Digest
from impl.embedding.objects.dataclass_state_machine import ObjectMachine
from impl.machine import restore_at_once

TEXT = "x" * 200


@dataclass(eq=False)
class Plain:
    """It can be the key of a dict."""

    text: str = TEXT


@dataclass
class Checked:
    """Its own code runs in decoding, and changes a field in place."""

    items: list[Any]

    def __post_init__(self):
        self.items.append("seen")


class Struct(msgspec.Struct):
    """msgspec decodes it."""

    text: str = TEXT


def holding(hint, value=None, empty=list, **constants):
    def put(self) -> None: ...

    items = "items", hint, field(default_factory=empty)
    namespace = {"put": command(put), "__module__": __name__, **constants}
    machine = ObjectMachine(Schema(make_dataclass("Shop", [items], namespace=namespace)))
    machine.state.items = value
    return machine


def restored(machine, reader=None):
    restore_at_once(reader := reader or ObjectMachine(machine.schema), machine.snapshot())
    return reader


def digest_of(machine):
    sum(machine.measure(digest := Digest()))
    return digest


@pytest.fixture
def _refers_at_once(monkeypatch):
    monkeypatch.setattr("impl.embedding.codec.repeats.COPIED_BYTES", 0)


@pytest.mark.usefixtures("_refers_at_once")
@pytest.mark.parametrize("budget", [2, 8192])
@pytest.mark.parametrize(
    ("hint", "shared", "wrap", "unwrap"),
    [
        (Plain | None, Plain(), lambda it: it, lambda it: it),
        (Struct, Struct(), lambda it: it, lambda it: it),
        (Checked, Checked([TEXT]), lambda it: it, lambda it: it),
        (Any, [[TEXT], 1, 2], lambda it: (1, {"a": it}), lambda it: it[1]["a"]),
        (dict[Plain, int], Plain(), lambda it: {it: 1}, lambda it: next(iter(it))),
        (dict[Plain | Struct, int], Plain(), lambda it: {it: 1}, lambda it: next(iter(it))),
    ],
)
def test_references_come_back_as_one_object(hint, shared, wrap, unwrap, budget, monkeypatch):
    monkeypatch.setattr("impl.embedding.codec.pieces.BUDGET", budget)
    machine = holding(list[hint], [wrap(shared) for _ in range(100)])
    assert b"".join(machine.snapshot()).count(TEXT.encode()) == 3
    reader = restored(machine)
    assert len({id(unwrap(item)) for item in reader.state.items}) == 1
    assert digest_of(reader) == digest_of(machine)


@pytest.mark.usefixtures("_refers_at_once")
def test_a_post_init_cannot_change_a_shared_object_in_a_restore():
    shared = [TEXT]
    machine = holding(list[Checked | list[Any]], [shared] * 4 + [Checked(shared)])
    assert restored(machine).state.items[0] == shared


@pytest.mark.usefixtures("_refers_at_once")
def test_equal_fields_that_share_other_objects_never_differ():
    """A global value is one object at a member, and two at one that has restarted meanwhile."""
    machine, known = holding(list[list[str]]), {}
    for machine.state.items in map(list, product([[TEXT], [TEXT]], repeat=8)):
        for name, checksum in digest_of(machine).checksums.items():
            assert known.setdefault(name, checksum) == checksum


@pytest.mark.usefixtures("_refers_at_once")
def test_a_difference_in_a_shared_object_is_found():
    one, other = (digest_of(holding(list[Plain], [Plain(TEXT + end)] * 9)) for end in "ab")
    assert one.checksums.keys() == other.checksums.keys()
    assert one.checksums != other.checksums


@pytest.mark.usefixtures("_refers_at_once")
def test_a_snapshot_has_no_reference_until_all_members_can_read_one():
    machine = holding(list[Plain], [Plain()] * 100)
    machine.coordination.announce(1, {versions.POSITIONS: []})
    assert b"".join(machine.snapshot()).count(TEXT.encode()) == 100


@pytest.mark.slow
def test_a_tree_that_cannot_have_references_is_refused():
    tree = ()
    for _ in range(50):
        tree = tree, tree
    with pytest.raises(StorageError, match=r"Shop\.items.* refer to those by an ID"):
        [*holding(Any, tree).snapshot()]


def test_a_long_chain_of_tuples_is_restored():
    chain = first = []
    for _ in range(550):
        chain = (chain,)
    last, chain = restored(holding(list[Any], [first, chain])).state.items
    while isinstance(chain, tuple):
        (chain,) = chain
    assert chain is last


def test_a_stored_class_that_the_code_lacks_stops_the_start():
    gone = StrEnum("Gone", ["A"])
    machine = holding(list[str], [gone.A])
    chunks, gone.__qualname__ = [*machine.snapshot()], "Renamed"
    with pytest.raises(LookupError, match=r"Shop\.items holds a .*Gone .*ACCEPT_CHANGES"):
        restore_at_once(holding(list[str]), chunks)
    restore_at_once(reader := holding(list[str], ACCEPT_CHANGES=("Shop.items",)), chunks)
    assert reader.state.items == ["a"]


@dataclass
class Site:
    """It can store a value that no snapshot keeps."""

    votes: dict[str, int] = field(default_factory=dict)

    @command
    def spoil(self, padding: bytes) -> None:
        self.votes = Counter()

    @command(shrinks=True)
    def tidy(self, padding: bytes) -> None: ...

    @command(shrinks=True)
    def correct(self) -> None:
        self.votes = dict(self.votes)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3])
def test_a_full_log_accepts_the_correction_also_after_a_restart(size, monkeypatch):
    monkeypatch.setattr(Compaction, "_max_bytes", 50_000)
    with Simulation(Site, size, strict=False) as cluster:
        with pytest.raises(Unavailable, match=r"Site\.votes: it has a Counter.*shrinks=True"):  # noqa: PT012
            for _ in range(20):
                cluster.call(Site.spoil, bytes(10_000))
                cluster.wait(0.5)
        for member in range(1, size + 1):
            cluster.crash(member)
            cluster.start(member)
        cluster.call(Site.correct)
        cluster.call(Site.spoil, b"")


@pytest.mark.slow
def test_calls_that_correct_nothing_cannot_fill_the_disk(monkeypatch):
    monkeypatch.setattr(Compaction, "_max_bytes", 50_000)
    with Simulation(Site, 1, strict=False) as cluster:
        cluster.call(Site.spoil, b"")
        with pytest.raises(Unavailable):  # noqa: PT012
            for _ in range(15):
                cluster.call(Site.tidy, bytes(10_000))
                cluster.wait(0.5)
        cluster.crash(1)
        cluster.start(1)
        cluster.call(Site.correct)
        cluster.call(Site.tidy, bytes(10_000))
