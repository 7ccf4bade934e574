"""A user's replicated object and state machine, as they were when their data was recorded.

Earlier releases run this module too, so it imports only ``checked_raft``. The archives depend on
its fields, commands and values: to pin more, write a new class.
"""

from copy import deepcopy
from dataclasses import dataclass, field, fields
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from math import inf, nan
from typing import Annotated, Any, Literal, NamedTuple, NewType, TypedDict
from uuid import UUID

from checked_raft import command, now

TIMERS = {"election_timeout_min": 0.3, "election_timeout_max": 0.6, "heartbeat": 0.06}

# --- A value of every type ------------------------------------------------------------------------

OrderId = NewType("OrderId", int)


class Colour(Enum):
    """An enum whose values differ from its names."""

    RED = "r"
    GREEN = "g"


class Size(Enum):
    """A plain enum of numbers."""

    SMALL = 1
    LARGE = 10


class Priority(IntEnum):
    """An enum whose members equal numbers."""

    LOW = 0
    HIGH = 9


class Stage(StrEnum):
    """An enum whose members equal strings."""

    OPEN = "open"
    DONE = "done"


class Span(NamedTuple):
    """A tuple with names."""

    first: date
    days: int


class Address(TypedDict):
    """A dict with fixed keys."""

    city: str
    since: date


@dataclass(frozen=True, slots=True)
class Price:
    """An immutable dataclass without defaults."""

    amount: Decimal
    currency: str


@dataclass(kw_only=True)
class Tree:
    """A dataclass that contains itself."""

    label: str = ""
    children: list[Tree] = field(default_factory=list)


@dataclass
class Sample:
    """One field for each type that an object may have."""

    nothing: None = None
    flag: bool = False
    number: int = 0
    ratio: float = 0.0
    text: str = ""
    data: bytes = b""
    amount: Decimal = Decimal(0)
    uuid: UUID = field(default_factory=lambda: UUID(int=0))
    day: date = date.min
    hour: time = time.min
    local_time: datetime = datetime.min
    instant: datetime = datetime(1970, 1, 1, tzinfo=UTC)
    duration: timedelta = timedelta(0)
    colour: Colour = Colour.RED
    size: Size = Size.SMALL
    priority: Priority = Priority.LOW
    stage: Stage = Stage.OPEN
    mode: Literal["read", "write", 3, None] = "read"
    order: OrderId = field(default_factory=lambda: OrderId(0))
    weight: Annotated[int, "grams"] = 0
    price: Price = Price(Decimal(0), "EUR")
    tree: Tree = field(default_factory=Tree)
    pair: tuple[str, Decimal] = ("", Decimal(0))
    days: tuple[date, ...] = ()
    span: Span = field(default_factory=lambda: Span(date.min, 0))
    numbers: list[int] = field(default_factory=list)
    ratios: list[float] = field(default_factory=list)
    amounts: list[Decimal] = field(default_factory=list)
    hours: list[time] = field(default_factory=list)
    instants: list[datetime] = field(default_factory=list)
    durations: list[timedelta] = field(default_factory=list)
    rows: list[list[tuple[int, bytes]]] = field(default_factory=list)
    addresses: list[Address] = field(default_factory=list)
    by_text: dict[str, list[Price]] = field(default_factory=dict)
    by_number: dict[int, str] = field(default_factory=dict)
    by_bytes: dict[bytes, bool] = field(default_factory=dict)
    by_uuid: dict[UUID, Price] = field(default_factory=dict)
    by_day: dict[date, Decimal] = field(default_factory=dict)
    by_amount: dict[Decimal, Stage] = field(default_factory=dict)
    by_colour: dict[Colour, Priority] = field(default_factory=dict)
    by_tuple: dict[tuple[str, int], float] = field(default_factory=dict)
    optional: Price | None = None
    deadline: datetime | None = None
    scalars: list[bool | int | float | str | None] = field(default_factory=list)
    shapes: list[Price | list[UUID] | Colour | int] = field(default_factory=list)
    tables: list[dict[str, date] | tuple[int, ...] | Decimal] = field(default_factory=list)
    anything: Any = None
    document: dict[str, Any] = field(default_factory=dict)
    bare_list: list = field(default_factory=list)
    bare_dict: dict = field(default_factory=dict)


def sample(n: int) -> Sample:
    """Return values that depend on ``n``. Some strings look like the encoding of another type."""
    price, uuid = Price(Decimal(f"{n}.50"), "CHF"), UUID(int=0xABCDEF << 100 | n)
    day, instant = date(2024, 2, n), datetime(2025, 12, 31, 23, 30, n, 123456, tzinfo=UTC)
    return Sample(
        flag=True,
        number=-n,
        ratio=n + 0.1,
        text=f"Grüße \N{GRINNING FACE} \0 {n}",
        data=bytes(range(n, 256)),
        amount=Decimal(f"-{n}.2500"),
        uuid=uuid,
        day=day,
        hour=time(23, 59, n, 1),
        local_time=datetime(2026, 3, 29, 2, 30, n),
        instant=instant,
        duration=timedelta(days=n, microseconds=1),
        colour=Colour.GREEN,
        size=Size.LARGE,
        priority=Priority.HIGH,
        stage=Stage.DONE,
        mode=("write", 3, None)[n % 3],
        order=OrderId(n),
        weight=n,
        price=price,
        tree=Tree(label="root", children=[Tree(), Tree(children=[Tree(label=str(n))])]),
        pair=("1.0", Decimal("1.0")),
        days=(day, date.min, date.max),
        span=Span(day, n),
        numbers=[-(2**63), 2**63 - 1, 2**64 - 1, *range(-n, 600)],
        ratios=[-0.0, 1.0, 5e-324, 1e308, inf, -inf, nan],
        amounts=[Decimal(text) for text in ("-0", "1E+3", "0." + 40 * "3", "Infinity")],
        hours=[time.min, time(12, tzinfo=UTC), time(12, tzinfo=timezone(timedelta(hours=-5)))],
        instants=[instant, datetime(1901, 1, 1, tzinfo=UTC), datetime(2600, 1, 1, tzinfo=UTC)],
        durations=[timedelta(0), timedelta(seconds=-1.5), timedelta(days=400_000)],
        rows=[[], [(n, b""), (0, b"\xc1")]],
        addresses=[{"city": "Bern", "since": day}],
        by_text={"z": [price, Price(Decimal(1), "USD")], "": [], "a": []},
        by_number={key: str(key) for key in range(100, -n, -1)},
        by_bytes={b"\xff": False, b"": True},
        by_uuid={uuid: price},
        by_day={day: Decimal("0.10")},
        by_amount={Decimal("2.0"): Stage.OPEN},
        by_colour={Colour.GREEN: Priority.LOW, Colour.RED: Priority.HIGH},
        by_tuple={("a", n): 1.0},
        optional=price if n % 2 else None,
        deadline=None if n % 2 else instant,
        scalars=[True, 1, 1.0, "1", None],
        shapes=[price, [uuid], Colour.RED, n],
        tables=[{"day": day}, (1, n), Decimal(n)],
        anything=[n, {"day": "2024-02-01", "amount": "1.50", "uuid": str(uuid)}],
        document={"z": None, "a": [1, 1.0, True, "", {"deep": [[]]}], "n": n},
        bare_list=[n, "two", [3.0]],
        bare_dict={"n": n},
    )


# --- The replicated object ------------------------------------------------------------------------


class Overdrawn(Exception):
    """The exception of a command."""


@dataclass
class Catalogue(Sample):
    """An object with every type in its own fields, in nested ones, and in its commands."""

    samples: dict[str, Sample] = field(default_factory=dict)
    orders: list[tuple[UUID, Decimal, datetime, Colour, Price | None, str, Priority]] = field(
        default_factory=list
    )
    total: float = 0
    totals: list[float] = field(default_factory=list)
    padding: list[str] = field(default_factory=list)
    refusals: int = 0
    times: list[float] = field(default_factory=list)
    untouched: str = "the default"

    @command
    def adopt(self, values: Sample) -> None:
        for each in fields(values):
            setattr(self, each.name, getattr(values, each.name))

    @command
    def put(self, name: str, values: Sample) -> Sample:
        self.samples[name] = values
        return values

    @command
    def place(
        self,
        uuid: UUID,
        amount: Decimal,
        at: datetime,
        colour: Colour = Colour.RED,
        price: Price | None = None,
        *,
        note: str = "none",
        priority: Priority = Priority.LOW,
    ) -> int:
        self.orders.append((uuid, amount, at, colour, price, note, priority))
        return len(self.orders)

    @command
    def add(self, amount: float) -> float:
        self.total += float(amount)
        self.totals.append(self.total)
        return self.total

    @command
    def pad(self, count: int) -> None:
        self.padding += count * [1000 * "x"]

    @command(shrinks=True)
    def discard(self, name: str) -> None:
        del self.samples[name]

    @command
    def withdraw(self, amount: int) -> None:
        """Change the object and then raise an exception, which undoes nothing."""
        self.refusals += 1
        raise Overdrawn("the account is empty", amount)

    @command
    def stamp(self) -> float:
        self.times.append(now())
        return now()


def calls(n: int) -> list[tuple[Any, tuple[Any, ...], dict[str, Any]]]:
    """Return round ``n`` of calls, each as a command with its arguments. The last one raises."""
    values = sample(n)
    order = values.uuid, values.amount, values.instant
    first = [(Catalogue.adopt, (sample(20),), {}), (Catalogue.pad, (300,), {})]  # several chunks
    return [
        *(first if n == 1 else ()),
        (Catalogue.put, (f"round {n}", values), {}),
        (Catalogue.put, ("defaults", Sample()), {}),
        (Catalogue.put, ("discarded", Sample()), {}),
        (Catalogue.discard, ("discarded",), {}),
        (Catalogue.place, order, {}),
        (Catalogue.place, (*order, Colour.GREEN, values.price), {"note": "all but one"}),
        (Catalogue.place, order, {"priority": Priority.HIGH}),
        (Catalogue.add, (n,), {}),  # an int for a float
        (Catalogue.add, (0.25,), {}),
        (Catalogue.withdraw, (n,), {}),
    ]


def outcome(function, *args, **named) -> str:
    """Return the ``repr`` of a result or an exception, which shows types, zones and exponents."""
    try:
        return repr(function(*args, **named))
    except Overdrawn as error:
        return repr(error)


def expected_after(rounds: int, times=()) -> Catalogue:
    """Return the object after some rounds of calls, computed without the library."""
    plain = Catalogue(times=list(times))
    for n in range(1, rounds + 1):
        for method, args, named in calls(n):
            outcome(method, plain, *args, **named)
    return plain


def run_round(member, n: int) -> None:
    """Make round ``n`` of calls at a ``Blocking`` member, and check their outcomes."""
    plain = expected_after(n - 1)
    for method, args, named in calls(n):
        expected = outcome(method, plain, *deepcopy(args), **named)
        assert outcome(member.call, method, *args, **named) == expected, method


def described(state: Catalogue) -> dict[str, str]:
    """Return the ``repr`` of each field."""
    return {each.name: repr(getattr(state, each.name)) for each in fields(state)}


# --- An object with identities, which snapshots keep since 0.12 -----------------------------------


@dataclass(frozen=True)
class Unset:
    """The class of a sentinel."""


UNSET = Unset()


@dataclass
class Roster:
    """An object with shared lists, sentinels, and values of another class than the declared one."""

    by_name: dict[str, list[str]] = field(default_factory=dict)
    in_order: list[list[str]] = field(default_factory=list)
    cities: list[str | Unset] = field(default_factory=list)
    fees: list[Decimal] = field(default_factory=list)

    @command
    def found(self, name: str) -> int:
        self.by_name[name] = team = [name]
        self.in_order.append(team)
        self.cities.append(UNSET)
        self.fees.append(0)
        return len(self.in_order)


def identities_in(roster: Roster) -> list[tuple[str, bool, bool, type]]:
    """Return for each team its name, and what a copy of its values would lose."""
    rows = zip(roster.by_name.items(), roster.in_order, roster.cities, roster.fees, strict=True)
    return [
        (name, team is listed, city is UNSET, type(fee)) for (name, team), listed, city, fee in rows
    ]


# --- The state machine of a Replica ---------------------------------------------------------------

WRITES = [b"first", b"", bytes(range(256)), b"raise", 300_000 * b"x", b"last"]


class Journal:
    """Keeps its commands. Each is one chunk of a snapshot."""

    def __init__(self) -> None:
        self.commands: list[bytes] = []

    def apply(self, time_ms, commands):
        return [self._append(each) for each in commands]

    def _append(self, data: bytes) -> int:
        self.commands.append(data)
        if data == b"raise":
            raise ValueError("after the change")
        return len(self.commands)

    def query(self, time_ms, query):
        return list(self.commands)

    def next_due(self):
        return None

    def snapshot(self):
        return (len(each).to_bytes(4) + each for each in self.commands)

    def restore(self, chunks) -> None:
        self.commands, rest = [], b"".join(chunks)
        while rest:
            end = 4 + int.from_bytes(rest[:4])
            self.commands.append(rest[4:end])
            rest = rest[end:]
