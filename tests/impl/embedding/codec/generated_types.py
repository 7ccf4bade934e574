"""Strategies for types, each with a strategy for its values."""

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Sequence
from dataclasses import field, fields, is_dataclass, make_dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum, Flag, IntEnum, StrEnum
from itertools import count
from typing import Any, Literal, NamedTuple, TypedDict, Union, get_args, get_origin
from uuid import UUID
from zoneinfo import ZoneInfo, available_timezones

from hypothesis import strategies as st

Colour = StrEnum("Colour", ["red", "green"])
Level = IntEnum("Level", ["LOW", "HIGH"])
Corner = Enum("Corner", {"ORIGIN": (0, 0), "FAR": (1, 1)})
Access = Flag("Access", ["READ", "WRITE"])
OwnZone = type("OwnZone", (tzinfo,), {"utcoffset": lambda self, _: timedelta(0)})

ZONES = [
    None,
    UTC,
    timezone(timedelta(hours=9)),
    timezone(timedelta(seconds=-1)),
    timezone(timedelta(0), "GMT|0"),
    *map(ZoneInfo, sorted({"Europe/Berlin", "UTC"} & available_timezones())),
]
SCALARS = {
    type(None): st.none(),
    bool: st.booleans(),
    int: st.integers(-(2**63), 2**64 - 1),
    float: st.floats() | st.integers(-3, 3).map(float),
    str: st.sampled_from(["", "red", "1.5", "2024-02-01", "Grüße \0"]),
    bytes: st.binary(max_size=3),
    bytearray: st.binary(max_size=3).map(bytearray),
    Decimal: st.sampled_from(["0", "-0", "1.50", "1E+3", "NaN", "0." + 40 * "3"]).map(Decimal),
    UUID: st.uuids(),
    date: st.dates(),
    timedelta: st.timedeltas(),
    time: st.times(timezones=st.sampled_from(ZONES)),
    datetime: st.datetimes(timezones=st.sampled_from(ZONES)),
}
ANYTHING = st.recursive(
    st.one_of(*SCALARS.values()),
    lambda inner: (
        st.lists(inner, max_size=2)
        | st.tuples(inner, inner)
        | st.dictionaries(SCALARS[str] | st.tuples(st.dates()), inner, max_size=2)
    ),
    max_leaves=4,
)
LEAVES = {
    **SCALARS,
    **{kind: st.sampled_from(kind) for kind in (Colour, Level, Corner, Access)},
    Literal["red", 1, None, b"", True]: st.sampled_from(["red", 1, None, b"", True]),
}
ILL_TYPED = [
    *(True, 1, 1.0, "red", "\ud800", 2**64, Decimal(1), Colour.red, Level.LOW, date.min, None),
    *((), (1,), [], {}, {"a": 1}, {1}, OrderedDict(), defaultdict(int), bytearray(), object()),
    *(datetime.min, time(tzinfo=OwnZone()), type("Name", (str,), {})("red")),
    *(Counter("a"), datetime(2026, 1, 1, tzinfo=OwnZone()), type("Items", (list,), {})(), 0.5),
]
DATACLASS_STYLES = [
    (False, None),
    (True, None),
    (True, lambda self: None),
    (False, lambda self: vars(self).update(derived=type(self.a).__name__)),
]
"""Whether it has slots, and its ``__post_init__``."""
_serials = count()


@st.composite
def types(draw, depth=3, is_hashable=False, is_well_typed=True):
    """Draw a type and a strategy. Unless ``is_well_typed``, any part of a value may be wrong."""
    hint, values = draw(_types(depth, is_hashable, is_well_typed))
    if is_well_typed or is_hashable:
        return hint, values
    return hint, st.integers(0, 3).flatmap(lambda n: values if n else st.sampled_from(ILL_TYPED))


@st.composite
def _types(draw, depth, is_hashable, is_well_typed):
    shapes = ["leaf", "union", "dataclass", "row", "named", "tuple"]
    shapes += [] if is_hashable else ["list", "sequence", "dict", "keys", "any"]
    shape = draw(st.sampled_from(shapes)) if depth else "leaf"
    if shape == "leaf":
        hint = draw(st.sampled_from([h for h in LEAVES if not (is_hashable and h is bytearray)]))
        return hint, LEAVES[hint]
    if shape == "any":
        return Any, ANYTHING
    inner, name = types(depth - 1, is_hashable, is_well_typed), f"Type{next(_serials)}"
    a, first = draw(inner)
    if shape == "list":
        return list[a], st.lists(first, max_size=3)
    if shape == "sequence":
        items = st.lists(first, max_size=3)
        return Sequence[a], items | items.map(tuple)
    if shape == "tuple":
        return tuple[a, ...], st.lists(first, max_size=3).map(tuple)
    if shape == "dict":
        key, keys = draw(types(depth - 1, is_hashable=True))
        return dict[key, a], st.dictionaries(keys, first, max_size=3)
    b, second = draw(inner.filter(lambda pair: shape != "union" or pair[0] is not Any))
    if shape == "union":
        if a is Any or overlaps_a_sequence(a, b):
            return a, first
        return Union[a, b], first | second  # noqa: UP007
    if shape == "row":
        return tuple[a, b], st.tuples(first, second)
    if shape == "keys":
        return TypedDict(name, {"a": a, "b": b}), st.fixed_dictionaries({"b": second, "a": first})
    if shape == "named":
        kind = NamedTuple(name, [("a", a), ("b", b)])  # noqa: UP014
        return kind, st.builds(kind, first, second)
    default = draw(second)
    members = [("a", a), ("b", b, field(default_factory=lambda: default))]
    has_slots, post_init = draw(st.sampled_from(DATACLASS_STYLES))
    methods = {"__post_init__": post_init} if post_init else {}
    kind = make_dataclass(name, members, frozen=True, slots=has_slots, namespace=methods)
    return kind, st.builds(kind, first) | st.builds(kind, first, second)


def overlaps_a_sequence(*hints):
    """Return whether a union would have a ``Sequence`` and another type for the same tuples.

    The manual states this limit, and ``test_codec`` has a case for each of its refusals.
    """
    members = get_args(Union[(*hints, None)])
    origins = [get_origin(member) for member in members]
    return origins.count(Sequence) > 1 or {Sequence, tuple} <= {*origins}


def are_equal(one, other):
    """Return whether two values are equal, where a NaN equals itself."""
    if is_dataclass(one) and type(one) is type(other):
        return all(are_equal(getattr(one, f.name), getattr(other, f.name)) for f in fields(one))
    for kind in dict, list, tuple:
        if isinstance(one, kind) and isinstance(other, kind) and len(one) == len(other):
            items = (each.items() if kind is dict else each for each in (one, other))
            return all(map(are_equal, *items, strict=False))
    return repr(one) == repr(other) or one == other


def picture(value):
    """Return what is equal for two values only if they are identical. It shares no library code."""
    if is_dataclass(value):
        names = getattr(value, "__dict__", None) or [each.name for each in fields(value)]
        return type(value), {name: picture(getattr(value, name)) for name in names}
    if isinstance(value, dict):
        return type(value), [picture(item) for item in value.items()]
    if isinstance(value, list | tuple):
        return type(value), [picture(item) for item in value]
    return type(value), repr(value)
