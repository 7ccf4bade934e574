"""Arguments, results, exceptions and stored values on simulated members, and calls that fail."""

import errno
import json
import sys
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from decimal import ConversionSyntax, Decimal, InvalidOperation
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from uuid import UUID, uuid4

import msgspec
import pytest

from checked_raft import CommandRaised, TooLarge, command, now
from checked_raft.testing import Simulation
from impl.embedding.classes import versions
from impl.embedding.codec.base import Packing, Refused
from impl.embedding.codec.hints import codec_of
from impl.embedding.codec.pieces import Splitter
from tests.impl.embedding.codec.generated_types import Colour, picture
from tests.impl.embedding.codec.test_codec import Square, Taxed, nested
from tests.impl.embedding.objects.test_replicated import deploy, status
from tests.impl.embedding.sample_objects import till_version

pytestmark = pytest.mark.slow


@dataclass
class Hold:
    """It validates itself."""

    until: float

    def __post_init__(self):
        if self.until < now():
            raise ValueError("the hold ends in the past")


@dataclass
class LabelledHold(Hold):
    """Decoding has to run its ``__post_init__``, for the label."""

    def __post_init__(self):
        super().__post_init__()
        self.label = f"until {self.until}"


Value = datetime | Taxed | Square | Hold | LabelledHold | dict[str, Any] | list[Any]


@dataclass
class Store:
    """Keeps what it is given."""

    values: list[Value] = field(default_factory=list)
    total: int = 0

    @command
    def put(self, value: Value) -> Value:
        self.values.append(value)
        return value

    @command
    def put_random(self) -> None:
        self.values.append([uuid4()])

    @command
    def overflow(self) -> None:
        self.total = 2**70

    @command
    def allocate(self, count: int) -> int:
        return len([None] * count)

    @command
    def log(self) -> None:
        Path("/dev/full").write_text("called")

    @command
    def fail(self, name: str) -> None:
        raise (EXCEPTIONS | UNFIT)[name]()


def restart_from_snapshot(cluster, member):
    cluster.run(member, lambda store: store.compact())
    cluster.stop(member)
    cluster.start(member)


def test_arguments_results_and_restored_values_are_identical():
    new_year = datetime(2026, 1, 1, 0, 30, tzinfo=timezone(timedelta(hours=1)))
    values = [new_year, Taxed(100), Square(2), {"x": (Decimal("1.5"),)}, nested(120)]
    with Simulation(Store) as cluster:
        assert picture([cluster.call(Store.put, value) for value in values]) == picture(values)
        restart_from_snapshot(cluster, 3)
        assert picture(cluster.run(3, lambda m: m.read(lambda s: s.values))) == picture(values)
        with pytest.raises(TypeError, match=r"argument value\['x'\] of Store.put: a set would"):
            cluster.call(Store.put, {"x": {1}})
        with pytest.raises(TypeError, match="nested too deeply"):
            cluster.call(Store.put, nested(1000))


def test_an_argument_is_converted_and_a_stored_value_keeps_its_class():
    @dataclass
    class Board:
        states: list[str] = field(default_factory=list)

        @command
        def add(self, state: str) -> bool:
            self.states += [state, Colour.green]
            return type(state) is str

    with Simulation(Board, members=1, strict=False) as cluster:
        for _ in range(2):
            assert cluster.call(Board.add, Colour.red)
            cluster.run(1, lambda board: board.compact())
        restart_from_snapshot(cluster, 1)
        assert picture(cluster.read(lambda it: it.states)) == picture(["red", Colour.green] * 2)


def test_an_argument_that_is_no_longer_valid_stops_no_member():
    async def put_late(store):
        hold = await store.read(lambda _: Hold(now()))
        return await store.call(Store.put, hold)

    with Simulation(Store, members=1) as cluster:
        hold = cluster.run(1, put_late)
        cluster.wait(1)
        restart_from_snapshot(cluster, 1)
        assert cluster.read(lambda store: store.values) == [hold]


def test_a_failure_to_decode_is_the_result_of_the_call(monkeypatch):
    monkeypatch.setattr("time.time", lambda: 0.0)  # the caller's clock, but not the cluster's
    with Simulation(Store, members=1) as cluster:
        with pytest.raises(ValueError, match="ends in the past"):
            cluster.call(Store.put, LabelledHold(1.0))
        assert cluster.call(Store.put, []) == []


def test_an_absurd_allocation_is_the_result_of_the_call():
    with Simulation(Store, members=1) as cluster:
        with pytest.raises(MemoryError):
            cluster.call(Store.allocate, 10**18)
        assert cluster.call(Store.allocate, 2) == 2


def test_a_member_that_is_short_of_memory_stops_and_names_the_entry(monkeypatch):
    monkeypatch.setattr("impl.embedding.objects.dataclass_state_machine.SPARE_BYTES", 10**18)
    with Simulation(Store, members=1) as cluster:
        cluster.spawn(1, lambda store: store.call(Store.allocate, 10**18))
        with pytest.raises(AssertionError, match=r"MemoryError.*skip_entries=\[\d+\]"):
            cluster.wait(2)


def test_a_member_whose_disk_fails_a_command_stops():
    with Simulation(Store, members=1, strict=False) as cluster:
        cluster.spawn(1, lambda store: store.call(Store.log))
        with pytest.raises(AssertionError, match="No space left on device"):
            cluster.wait(2)


def test_a_field_that_cannot_be_saved_leaves_the_others_checked():
    with Simulation(Store, strict=False, max_bytes="1K") as cluster:
        cluster.call(Store.overflow)
        cluster.call(Store.put, ["x" * 2000])
        cluster.wait(2)
        assert "Store.total: the int has more than 64 bits" in " ".join(status(cluster, 1).problems)
        with pytest.raises(TooLarge):
            cluster.call(Store.put, [])
    with Simulation(Store, strict=False) as cluster:
        cluster.call(Store.overflow)
        cluster.call(Store.put_random)
        with pytest.raises(AssertionError, match=r"has diverged .* field values"):
            cluster.wait(5)


# --- Entries of format 1 ------------------------------------------------------------------------


@pytest.fixture
def format_1(monkeypatch):
    """Make members log their calls as release 0.4 did."""

    async def as_in_0_4(self, command, call, brief):
        args = command.arguments_in(*call[1:])
        return command.name, len(args), msgspec.msgpack.encode(args)

    monkeypatch.setattr(versions, "is_same_everywhere", lambda *_: False)
    monkeypatch.setattr("impl.embedding.replicated.Replicated._readable", as_in_0_4)


def test_a_rollback_drops_no_field_from_an_entry_of_format_1(format_1):
    old, new = till_version(1), till_version(2)
    with Simulation(new, snapshot_entries=100) as cluster:
        cluster.call(new.sell, new.SALE(new.CURRENCY.EUR, "gift"))
        cluster.wait(1)
        cluster.crash(1)
        with pytest.raises(AssertionError, match="data in the field note, which Sale lacks"):  # noqa: PT012
            cluster.start(1, old)
            cluster.wait(5)


# --- Exceptions ---------------------------------------------------------------------------------


@dataclass(slots=True)
class Overdrawn(Exception):
    """It has slots, and needs their types for its text."""

    account: UUID
    missing: Decimal

    def __str__(self):
        return f"{self.missing:.2f} are missing in {self.account.hex}"


class Invalid(ValueError):
    """Its ``__new__`` needs arguments that it does not keep."""

    def __new__(cls, title, errors):
        return super().__new__(cls)

    def __init__(self, title, errors):
        self.title = title


EXCEPTIONS = {
    "slots": lambda: Overdrawn(UUID(int=1), Decimal("3.5")),
    "new": lambda: Invalid("order", []),
    "classes": lambda: KeyError(Colour.red, Square(2), (1, {2})),
    "unicode": lambda: UnicodeDecodeError("utf-8", b"\xff", 0, 1, "invalid start byte"),
    "file": lambda: FileNotFoundError(errno.ENOENT, "missing", "name"),
    "quota": lambda: OSError(errno.ENOSPC, "the volume is full"),
    "json": lambda: json.JSONDecodeError("bad", "{", 1),
    "attribute": lambda: AttributeError("no x", name="x", obj=object()),
    "nested": lambda: RuntimeError(KeyError(Decimal(1))),
    "decimal": lambda: InvalidOperation([ConversionSyntax]),
    "group": lambda: ExceptionGroup("both", [KeyError()]),
}
UNFIT = {
    "path": lambda: ValueError(Path("x"), 1),
    "surrogate": lambda: ValueError("\ud800", 1),
    "large": lambda: ValueError("x" * (5 << 20), 1),
    "attribute for its text": lambda: Overdrawn(SimpleNamespace(hex="ab"), Decimal(1)),
    "iteration": lambda: StopIteration(1),
}


def test_an_exception_keeps_its_class_and_has_text_for_what_cannot_be_sent():
    with Simulation(Store, members=1) as cluster:
        for name, text in ("path", "x"), ("surrogate", "?"), ("large", "x" * 1000):
            with pytest.raises(ValueError, match=r"raised by the command Store\.fail") as raised:
                cluster.call(Store.fail, name)
            assert raised.value.args == (text, 1)
        with pytest.raises(Overdrawn) as raised:
            cluster.call(Store.fail, "attribute for its text")
        assert "1.00 are missing in ab" in raised.value.__notes__[0]


def test_an_exception_arrives_identical_unless_a_coroutine_cannot_raise_it():
    with Simulation(Store, members=1, strict=False) as cluster:
        with pytest.raises(CommandRaised, match=r"^StopIteration: "):
            cluster.call(Store.fail, "iteration")
        for name, make in EXCEPTIONS.items():
            expected = make()
            with pytest.raises(type(expected)) as raised:
                cluster.call(Store.fail, name)
            del raised.value.__notes__
            for look in repr, str, vars, lambda error: error.args:
                assert picture(look(raised.value)) == picture(look(expected))


@dataclass
class Line:
    """Its order gives it the attribute ``order``."""

    item: str


@dataclass
class Order:
    """Points its lines back to itself."""

    lines: list[Line]

    def __post_init__(self):
        for line in self.lines:
            line.order = self


@dataclass
class Desk:
    """Keeps the last order."""

    order: Order | None = None

    @command
    def put(self, order: Order) -> None:
        self.order = order


def test_attributes_that_an_enclosing_object_rebuilds_are_kept():
    with Simulation(Desk) as cluster:
        cluster.call(Desk.put, order := Order([Line("tea")]))
        restart_from_snapshot(cluster, 3)
        assert cluster.run(3, lambda m: m.read(lambda d: d.order.lines[0].order is d.order))
        order.lines[0].note = "not rebuilt"
        with pytest.raises(TypeError, match=r"order\.lines\[0\]\.note .* would be lost"):
            cluster.call(Desk.put, order)


def test_parent_pointers_of_many_objects_are_kept():
    with Simulation(Desk, members=1, strict=False) as cluster:
        cluster.call(Desk.put, Order([Line("tea") for _ in range(20_000)]))
        cluster.wait(2)
        assert not status(cluster, 1).problems
        restart_from_snapshot(cluster, 1)
        assert (
            cluster.read(lambda d: sum(line.order is d.order for line in d.order.lines)) == 20_000
        )


def test_a_wrong_pointer_among_many_is_refused():
    order = Order([Line("tea") for _ in range(9000)])
    codec = codec_of(Order)
    assert b"".join(Splitter(Packing()).pieces(codec, order)) == codec.encode(order)
    order.lines[-1].order = None
    with pytest.raises(Refused, match=r"^\.lines\[8999\]\.order: it would be lost"):
        list(Splitter(Packing()).pieces(codec, order))


def test_parent_pointers_are_kept_while_versions_differ():
    @dataclass
    class NewDesk(Desk):
        @command
        def put(self, order: Order, is_urgent: bool = False) -> None:
            self.order = order

    with Simulation(Desk) as cluster:
        deploy(cluster, NewDesk, 3)
        cluster.call(Desk.put, Order([Line("tea")]))
        assert cluster.read(lambda desk: desk.order.lines[0].order is desk.order)


@dataclass
class Link:
    """A linked list."""

    rest: "Link | None"


@dataclass
class Cellar:
    """Keeps deep values."""

    values: list[Link | list[Any]] = field(default_factory=list)

    @command
    def put(self, value: Link | list[Any]) -> Link | list[Any]:
        self.values.append(value)
        return value


def classes_in(value):
    while value:
        yield type(value)
        value = value.rest if type(value) is Link else value[0]


def test_values_as_deep_as_the_recursion_limit_are_kept():
    values = [nested(999), nested(1000, Link, lambda: None), [nested(998, lambda rest: {0: rest})]]
    values.append([nested(499, lambda rest: (rest,))])
    limit = sys.getrecursionlimit()
    with Simulation(Cellar, members=2, strict=True) as cluster:
        results = [cluster.call(Cellar.put, value) for value in values]
        cluster.wait(2)
        assert not status(cluster, 2).problems
        restart_from_snapshot(cluster, 2)
        restored = cluster.run(2, lambda cellar: cellar.read(lambda s: s.values))
    for value, result, copy in zip(values, results, restored, strict=True):
        assert [*classes_in(value)] == [*classes_in(result)] == [*classes_in(copy)]
    assert sys.getrecursionlimit() == limit
