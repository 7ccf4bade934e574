"""Generated programs give the results of a plain object, or the library refuses by name.

A program stores, shares, moves and changes values. Each call returns a description of the whole
object: its values, their classes, and which of them are one object. After a restart, a module is
not imported yet, and a time zone has other rules.
"""

import dataclasses
import struct
import sys
import zoneinfo
from collections import Counter, OrderedDict, defaultdict
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from enum import StrEnum
from http import HTTPStatus
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple, TypedDict
from unittest.mock import patch

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from checked_raft import StorageError, command, restore
from checked_raft.testing import Simulation
from impl.embedding.member.base_state_machine import Digest


@dataclass(eq=False)
class Order:
    """It is compared and hashed by identity."""

    tags: list[str]


@dataclass(frozen=True)
class Box:
    """It is frozen, but its contents are not."""

    tags: list[str]


@dataclass
class Checked:
    """Its own code runs in decoding, and derives nothing."""

    tags: list[str]

    def __post_init__(self):
        assert self.tags is not None


@dataclass
class Indexed:
    """It derives an attribute from a field."""

    tags: list[str]

    def __post_init__(self):
        self.index = {"all": self.tags}


class Pair(NamedTuple):
    """A tuple cannot be changed in place."""

    tags: list[str]
    number: int


class Row(TypedDict):
    """A dict with fixed keys."""

    tags: list[str]


class Struct(msgspec.Struct, frozen=True):
    """msgspec decodes it."""

    tags: list[str]


class Color(StrEnum):
    """Its members equal strings."""

    RED = "red"


@dataclass(frozen=True)
class Unset:
    """A sentinel."""


UNSET = Unset()
LATE = f"{__package__}.late_import"


@dataclass
class Change:
    """It has a sentinel in each kind of place."""

    city: str | Unset = UNSET
    pair: tuple[int, str | Unset] = (0, "")
    by_city: dict[str | Unset, list[str | Unset]] = field(default_factory=dict)


class Patch(msgspec.Struct):
    """msgspec decodes it, and knows no sentinel."""

    city: str | Unset


@dataclass
class Task:
    """As a tree, a few dozen of these have gigabytes."""

    text: str
    needs: list[Task | Order | list[str]]


CHANGES = {
    "the sentinel": lambda: UNSET,
    "its twin": Unset,
    "in a field": Change,
    "in a tuple, beside its twin": lambda: Change(Unset(), (1, UNSET)),
    "in a dict": lambda: Change("Rome", by_city={UNSET: [UNSET, Unset(), UNSET]}),
    "in a Struct": lambda: Patch(UNSET),
}
DEFAULTS = {"tags": []}

HOLDERS = {
    "lists": lambda tags: tags,
    "orders": Order,
    "boxes": Box,
    "checked": Checked,
    "indexed": Indexed,
    "pairs": lambda tags: Pair(tags, 1),
    "tuples": lambda tags: (1, (tags,)),
    "rows": lambda tags: {"tags": tags},
    "structs": Struct,
    "anything": lambda tags: {"in": [(tags,)]},
    "either": Order,
}
"""By field: how a list of tags is wrapped for it."""
OF_ANOTHER_CLASS = {
    "a Counter": ("counts", Counter),
    "a defaultdict": ("counts", lambda: defaultdict(int)),
    "an OrderedDict": ("counts", OrderedDict),
    "an enum for a str": ("words", lambda: Color.RED),
    "a str for an enum": ("colors", lambda: "red"),
    "an int for a Decimal": ("amounts", lambda: 3),
    "a Decimal": ("amounts", lambda: Decimal(3)),
    "a bool for an int": ("numbers", lambda: True),
    "an enum for an int": ("numbers", lambda: HTTPStatus.OK),
    "a tuple for a NamedTuple": ("pairs", lambda: ([], 2)),
    "a NamedTuple for a tuple": ("plain_pairs", lambda: Pair([], 2)),
    "the sentinel": ("cities", lambda: UNSET),
    "its twin": ("cities", Unset),
    "an enum that is imported late": ("words", lambda: import_module(LATE).State.PAID),
    "a time with a zone": (
        "times",
        lambda: datetime(2030, 12, 1, tzinfo=zoneinfo.ZoneInfo("Coast")),
    ),
}


@dataclass
class World:
    """The commands pick their values by numbers, modulo what there is."""

    lists: list[list[str]] = field(default_factory=list)
    orders: list[Order] = field(default_factory=list)
    boxes: list[Box] = field(default_factory=list)
    checked: list[Checked] = field(default_factory=list)
    indexed: list[Indexed] = field(default_factory=list)
    pairs: list[Pair] = field(default_factory=list)
    plain_pairs: list[tuple[list[str], int]] = field(default_factory=list)
    tuples: list[tuple[int, tuple[list[str], ...]]] = field(default_factory=list)
    rows: list[Row] = field(default_factory=list)
    structs: list[Struct] = field(default_factory=list)
    anything: list[Any] = field(default_factory=list)
    either: list[Order | Box | None] = field(default_factory=list)
    by_order: dict[Order, Order] = field(default_factory=dict)
    flat: list[str] = field(default_factory=list)
    counts: list[dict[str, int]] = field(default_factory=list)
    words: list[str] = field(default_factory=list)
    colors: list[Color] = field(default_factory=list)
    amounts: list[Decimal] = field(default_factory=list)
    numbers: list[int] = field(default_factory=list)
    cities: list[str | Unset] = field(default_factory=list)
    changes: list[Change | Patch | Unset] = field(default_factory=list)
    times: list[datetime] = field(default_factory=list)
    tasks: list[Task] = field(default_factory=list)

    def _tags(self, number):
        return [[], self.flat, *self.lists][number % (2 + len(self.lists))]

    @command
    def store(self, name: str, number: int) -> str:
        """Store a new list of tags, or one that is elsewhere too."""
        getattr(self, name).append(HOLDERS[name](self._tags(number)))
        return describe(self)

    @command
    def repeat(self, name: str, number: int) -> str:
        if items := getattr(self, name):
            items.append(items[number % len(items)])
        return describe(self)

    @command
    def index(self, name: str, number: int) -> str:
        if self.orders:
            self.by_order[self.orders[number % len(self.orders)]] = self.orders[0]
            self.either.append(self.orders[-1])
        return describe(self)

    @command
    def move(self, name: str, number: int) -> str:
        """Move the first item to the end, or else remove it."""
        if items := getattr(self, name):
            items += [items.pop(0)][: number % 2]
        return describe(self)

    @command
    def change(self, name: str, number: int) -> str:
        self._tags(number).append(name)
        return describe(self)

    @command
    def convert(self, what: str) -> str:
        name, make = OF_ANOTHER_CLASS[what]
        getattr(self, name).append(make())
        return describe(self)

    @command
    def echo(self, change: Change | Patch | Unset) -> tuple[str, Change | Patch | Unset]:
        self.changes.append(change)
        return describe(self), change

    @command
    def plan(self, number: int) -> str:
        """Add tasks, each of which refers to the two before it, and to what other fields hold."""
        for _ in range(2 if len(self.tasks) > 8 else 8):
            needs = [*self.tasks[-2:], *self.orders[:1], self._tags(number)]
            self.tasks.append(Task("x" * 5000 if not self.tasks else "", needs))
        return describe(self)

    @command
    def omit_constant(self, city: str | Unset = UNSET, fee: Decimal = 0, number: int = 0) -> str:
        self.cities.append(city)
        self.amounts.append(fee)
        return describe(self)

    @command
    def omit_mutable(self, tags: list[str] = DEFAULTS["tags"]) -> str:
        return str(tags is globals()["DEFAULTS"]["tags"])


def describe(state) -> str:
    numbers: dict[int, int] = {}

    def text(value):
        if value is UNSET:
            return "UNSET"
        if dataclasses.is_dataclass(value):
            parts = [*vars(value).values()]
        elif isinstance(value, msgspec.Struct):
            parts = [*msgspec.structs.astuple(value)]
        elif isinstance(value, dict | list | tuple):
            parts = [*value]
            parts += value.values() if isinstance(value, dict) else ()
        else:
            return repr(value)
        if not isinstance(value, tuple):
            if id(value) in numbers:
                return f"#{numbers[id(value)]}"
            numbers[id(value)] = len(numbers)
        return f"{type(value).__name__}({', '.join(map(text, parts))})"

    return text(state)


NUMBERS = st.integers(0, 3)
CALLS = st.one_of(
    st.tuples(
        st.sampled_from([*3 * ["store"], "repeat", "index", "move", "change"]),
        st.fixed_dictionaries({"name": st.sampled_from([*HOLDERS]), "number": NUMBERS}),
    ),
    st.tuples(
        st.just("convert"), st.fixed_dictionaries({"what": st.sampled_from([*OF_ANOTHER_CLASS])})
    ),
    st.sampled_from([*CHANGES.values()]).map(lambda make: ("echo", {"change": make()})),
    st.tuples(st.just("plan"), st.fixed_dictionaries({"number": NUMBERS})),
    st.sampled_from(
        [
            ("omit_mutable", {}),
            ("omit_constant", {}),
            ("omit_constant", {"number": 1}),
            ("omit_constant", {"city": UNSET}),
        ]
    ),
)
EVENTS = st.sampled_from(["snapshots", "graceful restart", "kill", "restored backup"])
ROUNDS = st.lists(
    st.tuples(st.lists(CALLS, min_size=2, max_size=8), EVENTS), min_size=1, max_size=3
)


def saves(cluster, member, work, plain) -> bool:
    """Take a snapshot or a backup. Only a field that cannot be kept may refuse that."""
    try:
        cluster.run(member, work)
    except StorageError as error:
        refusal = str(error)
    else:
        return True
    unkept = [name for name in ("counts", "indexed") if getattr(plain, name)]
    assert any(f"World.{name}" in refusal for name in unkept), refusal
    return False


def write_zone(rule) -> None:
    """Write a TZif file that has no transitions, only a rule."""
    block = b"TZif2" + bytes(15) + struct.pack(">6llBB", 0, 0, 0, 0, 1, 4, 0, 0, 0) + b"ABC\0"
    Path(zoneinfo.TZPATH[0], "Coast").write_bytes(2 * block + f"\n{rule}\n".encode())
    zoneinfo.ZoneInfo.clear_cache()


@pytest.fixture(autouse=True, scope="module")
def _own_zones(tmp_path_factory):
    before = zoneinfo.TZPATH
    zoneinfo.reset_tzpath([tmp_path_factory.mktemp("zones")])
    yield
    zoneinfo.reset_tzpath(before)


def begin_new_process(number) -> None:
    write_zone(f"ABC{1 + number}")
    if module := sys.modules.pop(LATE, None):
        module.State.__qualname__ = "Forgotten"  # the plain object still has members of it


def happen(event, cluster, members, plain, number) -> None:
    if event == "restored backup":
        with TemporaryDirectory() as folder:
            if not saves(cluster, 1, lambda own: own.backup(f"{folder}/file"), plain):
                return
            addresses = {member: cluster.address(member) for member in members}
            for member, node in cluster._nodes.items():
                cluster.crash(member)
                node.wipe()
                place = {"member": member, "members": addresses, "data_dir": node.data}
                restore(f"{folder}/file", cluster="raft", **place)
                node.settle()
    else:
        for member in members if event == "snapshots" else ():
            saves(cluster, member, lambda own: own.compact(), plain)
        for member in members:
            (cluster.stop if event == "graceful restart" else cluster.crash)(member)
    begin_new_process(number)
    for member in members:
        cluster.start(member)


def outcome_of(cluster, name, arguments):
    try:
        return cluster.call(getattr(World, name), **arguments)
    except TypeError as error:
        return str(error)


def run(size, rounds) -> None:
    plain, members = World(), range(1, size + 1)
    begin_new_process(0)
    with (
        patch("impl.embedding.codec.repeats.COPIED_BYTES", 0),
        Simulation(World, size, strict=False, snapshot_entries=1000) as cluster,
    ):
        for number, (calls, event) in enumerate(rounds, 1):
            for name, arguments in calls:
                outcome = outcome_of(cluster, name, arguments)
                if not (name == "omit_mutable" and "pass tags" in outcome):
                    expected = getattr(plain, name)(**plain_copy(arguments))
                    assert describe(outcome) == describe(expected)
            before = digest_of(cluster)
            assert before.size < 20 * len(describe(plain))
            happen(event, cluster, members, plain, number)
            for member in members:
                assert cluster.run(member, lambda own: own.read(describe)) == describe(plain)
            assert describe(cluster.read(lambda world: world.changes)) == describe(plain.changes)
            after = digest_of(cluster).checksums
            assert before.checksums | after == after | before.checksums  # where both have a part


def digest_of(cluster) -> Digest:
    cluster.run(1, lambda own: own.read(id))
    sum(cluster._nodes[1].host._object.measure(digest := Digest()))
    return digest


def plain_copy(arguments):
    return deepcopy(arguments, {id(UNSET): UNSET})


@pytest.mark.slow
@settings(max_examples=60, deadline=None, derandomize=True)
@given(st.sampled_from([1, 1, 3]), ROUNDS)
def test_a_program_gives_the_results_of_a_plain_object(size, rounds) -> None:
    run(size, rounds)


@pytest.mark.parametrize("name", HOLDERS)
def test_each_kind_of_value_keeps_what_it_shares(name) -> None:
    calls = [("store", {"name": each, "number": 2}) for each in ("lists", "lists", name, name)]
    calls += [(each, {"name": name, "number": 0}) for each in ("repeat", "index")]
    run(1, [(calls, "snapshots")])


@dataclass
class Buffers:
    """It has a mutable value without parts."""

    queue: list[bytearray] = field(default_factory=list)

    @command
    def add_twice(self) -> None:
        self.queue += [bytearray(b"a")] * 2


def test_a_shared_bytearray_stays_one_object() -> None:
    with Simulation(Buffers, 1) as cluster:
        cluster.call(Buffers.add_twice)
        cluster.stop(1)  # this takes a snapshot
        cluster.start(1)
        assert cluster.read(lambda buffers: buffers.queue[0] is buffers.queue[1])


@pytest.mark.parametrize("what", OF_ANOTHER_CLASS)
def test_each_stored_value_keeps_its_class(what) -> None:
    run(1, [([("convert", {"what": what})], "snapshots")])


@pytest.mark.parametrize("event", ["snapshots", "kill"])
def test_a_sentinel_stays_itself_in_arguments_results_and_reads(event) -> None:
    run(1, [([("echo", {"change": make()}) for make in CHANGES.values()], event)])


def test_an_object_in_many_places_is_counted_and_stored_once() -> None:
    calls = [("store", {"name": name, "number": 0}) for name in ("lists", "orders")]
    calls += 3 * [("plan", {"number": 2})]
    run(1, [(calls, "snapshots"), ([("change", {"name": "", "number": 2})], "snapshots")])


def test_a_field_that_blocks_compaction_is_named_with_the_remedy() -> None:
    with Simulation(World, 1, strict=False, snapshot_entries=1000) as cluster:
        cluster.call(World.convert, "a Counter")
        cluster.wait(2)
        (problem,) = cluster._nodes[1].host.status().problems
        assert "World.counts: it has a Counter" in problem
        assert "convert it in a command" in problem
        cluster.call(World.move, "counts", 0)
        cluster.wait(2)
        assert not cluster._nodes[1].host.status().problems
        cluster.run(1, lambda own: own.compact())


def test_a_large_object_keeps_what_it_shares(monkeypatch) -> None:
    """Its batches end in the middle of containers."""
    monkeypatch.setattr("impl.embedding.codec.identities.STEP_PARTS", 3)
    names = [name for name in HOLDERS if name != "indexed"]
    calls = [("store", {"name": name, "number": number}) for number in range(4) for name in names]
    calls += [("convert", {"what": what}) for what in 4 * ["a Decimal"] + ["an int for a Decimal"]]
    run(1, [(calls + [("index", {"name": "", "number": n}) for n in range(4)], "snapshots")])
