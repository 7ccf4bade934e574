"""What a snapshot keeps of an object besides its values, which the codec encodes as a tree.

* An object that is in several places is one object after a restore.
* A constant, such as ``UNSET = Unset()``, is that object again.
* A value that the codec converts, such as an ``int`` in a ``Decimal`` field, gets its class back.

A *place* is a part of the value at an earlier place: a field by its name, or an item by its
position, which is negative for the key of a dict. Place 0 is the object itself.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum, EnumType
from itertools import chain, compress, count, islice, repeat
from operator import attrgetter, is_, ne, neg, not_
from typing import Any

import msgspec

from impl.embedding.codec.base import Unreadable
from impl.embedding.codec.comparison import fields_of, has_parts, parts_of
from impl.embedding.codec.constants import Constant, constant_for
from impl.embedding.codec.namespaces import load, loaded_class

Step = int | str
STEP_PARTS = 10_000
"""How many parts are handled between two pauses."""
MISSING: Any = object()
"""The value at a place that this version of the class lacks."""


class Identities(msgspec.Struct, omit_defaults=True):
    """The stored form. It has only the places that it needs."""

    owners: list[int] = []
    steps: list[Step] = []
    """For each place from 1 on: the place of its owner, and which part of that it is."""
    shared: list[int] = []
    firsts: list[int] = []
    """The places whose object is also at an earlier place, and for each of them the earliest."""
    constants: dict[int, str] = {}
    """The places of constants, each with its name."""
    classes: dict[str, list[int]] = {}
    """The places of the values that may have been converted, by the name of their own class."""
    definitions: dict[str, list[msgspec.Raw]] = {}
    """What the references in each field stand for; see ``repeats``."""


def can_keep(kind: type) -> bool:
    """Return whether a converted value of this class can be restored as it was."""
    if kind in (bool, int, float, str, tuple):
        return True
    return issubclass(kind, Enum) or (issubclass(kind, tuple) and hasattr(kind, "_fields"))


# --- Finding ------------------------------------------------------------------------------------


def constants_in(
    whole: object, constants: Mapping[type, Mapping[int, tuple[str, object]]]
) -> Identities | None:
    """Return where a value that is copied as a tree has constants, if it does."""
    values: list[Any] = [[whole]]  # in a list, since it may be a constant itself
    found = Identities()
    for place, value in enumerate(values):  # the list grows meanwhile
        if constant := constants[type(value)].get(id(value)):
            found.constants[place] = constant[0]
        for step, part in parts_of(value):
            kind: type = type(part)
            if has_parts(kind):
                values.append(part)
                found.owners.append(place)
                found.steps.append(step)
    return found if found.constants else None


class Search:
    """One walk over an object.

    It handles the values of a class in batches, with built-in functions. A loop over single values
    would take as long as their encoding.
    """

    def __init__(
        self, flat: Collection[str], converted: Collection[type], constants: Mapping[int, Constant]
    ) -> None:
        """Skip the items of the ``flat`` fields, and note the values of ``converted`` classes."""
        self._flat, self._converted, self._constants = flat, converted, constants
        self._values: list[Any] = []
        self._owners: list[int] = []
        self._steps: list[Step] = []
        """By place: its value, the place of its owner, and which part of that it is."""
        self._pending: deque[tuple[type, range]] = deque()
        """The places to visit, in their order, with the class of their values."""
        self._first_place: dict[int, int] = {}
        """By the ``id`` of a value."""
        self._noted = Identities()
        """The findings, by the numbers of all places."""
        self.found = Identities()
        """The findings, after the search."""

    def run(self, state: object) -> Iterator[None]:
        """Find what the codec would lose of an object, and yield between the steps."""
        self._add([state], [0], [""])
        work = 0
        while self._pending:
            kind, places = self._pending.popleft()
            while self._pending and self._pending[0][0] is kind and len(places) < STEP_PARTS:
                places = range(places.start, self._pending.popleft()[1].stop)
            if len(places) > STEP_PARTS:
                self._pending.appendleft((kind, places[STEP_PARTS:]))
            for size in self._visit(kind, places[:STEP_PARTS]):
                if (work := work + size + 50) > STEP_PARTS:
                    work = 0
                    yield
        for key, constant in self._constants.items():
            if key in self._first_place:
                self._noted.constants[self._first_place[key]] = constant.name
        yield from self._renumber()

    def _visit(self, kind: type, batch: range) -> Iterator[int]:
        """Note the identities at some places, and add their parts. Yield amounts of work."""
        if kind in self._converted:
            self._noted.classes.setdefault(_name_of(kind), []).extend(batch)
        if kind is bytearray:  # it can be shared, but has no parts
            self._first_of(batch)
        if not has_parts(kind):
            return
        # A tuple cannot change, and a restore may have to build it again: only its items count.
        places = batch if issubclass(kind, tuple) else self._first_of(batch)
        if self._owners[batch.start] == 0:  # the fields of the object have the first places
            places = [p for p in places if self._owners[p] or self._steps[p] not in self._flat]
        values = [*map(self._values.__getitem__, places)]
        names = fields_of(kind)
        for name in names or ():
            self._add([*map(attrgetter(name), values)], places, repeat(name))
            yield len(values)
        if issubclass(kind, dict):
            yield from self._add_items(places, values, dict.values)
            yield from self._add_items(places, values, dict.keys, are_keys=True)
        elif names is None:
            yield from self._add_items(places, values, iter)

    def _first_of(self, batch: range) -> Sequence[int]:
        """Return the places whose object is at no earlier place, and note the others."""
        ids = map(id, self._values[batch.start : batch.stop])
        firsts = [*map(self._first_place.setdefault, ids, batch, strict=True)]
        if not any(is_later := [*map(ne, firsts, batch, strict=True)]):
            return batch
        self._noted.shared += compress(batch, is_later)
        self._noted.firsts += compress(firsts, is_later)
        return [*compress(batch, map(not_, is_later))]

    def _add_items(
        self,
        places: Sequence[int],
        containers: list[Any],
        items_of: Callable[[Any], Iterable[Any]],
        *,
        are_keys: bool = False,
    ) -> Iterator[int]:
        sizes = [*map(len, containers)]
        items = chain.from_iterable(map(items_of, containers))
        owners = chain.from_iterable(map(repeat, places, sizes, strict=True))
        positions = map(range, map(neg, sizes), repeat(0)) if are_keys else map(range, sizes)
        steps = chain.from_iterable(positions)
        skipped = 0
        while batch := [*islice(items, STEP_PARTS)]:
            if self._needed_among(batch):
                end = skipped + len(batch)
                self._add(batch, [*islice(owners, skipped, end)], [*islice(steps, skipped, end)])
                skipped = 0
            else:
                skipped += len(batch)
            yield len(batch)

    def _needed_among(self, values: list[Any]) -> list[type]:
        """Return the classes of those values that need a place."""
        kinds = dict.fromkeys(map(type, values))
        noted = {bytearray, *self._converted}
        return [kind for kind in kinds if has_parts(kind) or kind in noted]

    def _add(self, values: list[Any], owners: Iterable[int], steps: Iterable[Step]) -> None:
        """Give places to the values that need one, class by class."""
        for kind in self._needed_among(values):
            is_chosen = [*map(is_, map(type, values), repeat(kind))]
            start = len(self._values)
            self._values += compress(values, is_chosen)
            self._owners += compress(owners, is_chosen)
            self._steps += compress(steps, is_chosen)
            self._pending.append((kind, range(start, len(self._values))))

    def _renumber(self) -> Iterator[None]:
        """Keep only the places of the findings, and the owners of those."""
        noted, stored = self._noted, self.found
        further = {*noted.shared, *noted.firsts}.union(noted.constants, *noted.classes.values())
        wanted = {0}
        while further:
            wanted |= further
            further = {*map(self._owners.__getitem__, further)} - wanted
            yield
        places = sorted(wanted)
        number = dict(zip(places, count())).__getitem__
        yield
        stored.owners = [*map(number, map(self._owners.__getitem__, places[1:]))]
        stored.steps = [*map(self._steps.__getitem__, places[1:])]
        yield
        stored.shared, stored.firsts = [*map(number, noted.shared)], [*map(number, noted.firsts)]
        stored.constants = {number(place): name for place, name in noted.constants.items()}
        stored.classes = {name: [*map(number, each)] for name, each in noted.classes.items()}

    def shared_below_own_code(self) -> set[str]:
        """Return the fields in which a ``__post_init__`` would see a copy of a shared object."""
        fields = set()
        for place in {*map(self._owners.__getitem__, self._noted.shared)}:
            runs_code, field = False, ""
            while place:
                runs_code |= hasattr(self._values[place], "__post_init__")
                field, place = str(self._steps[place]), self._owners[place]
            if runs_code:
                fields.add(field)
        return fields


def _name_of(kind: type) -> str:
    return f"{kind.__module__} {kind.__qualname__}"


def _class_named(name: str) -> type | None:
    """Find a class, also if the program imports its module only when a command needs it."""
    module, qualified = name.split()
    load(module)
    for base in (object,) if module == "builtins" else (Enum, tuple):
        with suppress(Unreadable):
            return loaded_class(module, qualified, base)
    return None


# --- Restoring ----------------------------------------------------------------------------------


def with_constants[T](decoded: T, stored: Identities) -> T:
    """Reverse ``constants_in``."""
    for _ in Restoration(holder := [decoded], stored).run():
        pass
    return holder[0]


class Restoration:
    """Applies stored identities to a decoded object, which may be of another version."""

    def __init__(self, state: object, stored: Identities) -> None:
        self._stored = stored
        self._owners, self._steps = [0, *stored.owners], ["", *stored.steps]
        self._values: list[Any] = [state]
        self._opened: dict[int, list[Any]] = {}
        """By place: the items of a tuple on the way, or the values and then the keys of a dict."""
        self.lost: dict[Step, str] = {}
        """The fields with a value that has not got its class back, each with the class's name."""

    def run(self) -> Iterator[None]:
        """Change the object in place."""
        stored, values = self._stored, self._values
        first_of = dict(zip(stored.shared, stored.firsts, strict=True))
        classes = {place: name for name, places in stored.classes.items() for place in places}
        class_named = {name: _class_named(name) for name in stored.classes}
        for place in range(1, len(self._owners)):
            if not place % STEP_PARTS:
                yield
            values.append(value := self._get(place))
            if value is MISSING:
                continue
            if (first := first_of.get(place)) is not None:
                if values[first] is MISSING:
                    values[first] = value
                self._put(place, values[first])
            elif name := stored.constants.get(place, ""):
                self._put(place, constant_for(value, name))
            elif name := classes.get(place, ""):
                self._give_class(place, name, class_named[name])
        self._close()

    def _give_class(self, place: int, name: str, kind: type | None) -> None:
        value = self._values[place]
        if (own := _recast(value, kind)) is not MISSING:
            self._put(place, own)
        elif type(value).__qualname__ != name.split()[1]:  # else it is declared, and has moved
            while self._owners[place]:
                place = self._owners[place]
            self.lost[self._steps[place]] = name.replace(" ", ".")

    def _get(self, place: int) -> Any:
        step, owner = self._steps[place], self._values[at := self._owners[place]]
        if isinstance(step, str):
            return getattr(owner, step, MISSING)
        if isinstance(owner, dict | tuple):
            if at not in self._opened:
                self._opened[at] = [*(owner.values() if isinstance(owner, dict) else ()), *owner]
            owner = self._opened[at]
        return owner[step] if isinstance(owner, list) and step < len(owner) else MISSING

    def _put(self, place: int, value: object) -> None:
        step, owner = self._steps[place], self._values[at := self._owners[place]]
        self._values[place] = value
        if isinstance(step, int):
            self._opened.get(at, owner)[step] = value
        elif isinstance(owner, msgspec.Struct):
            msgspec.structs.force_setattr(owner, step, value)
        else:
            object.__setattr__(owner, step, value)

    def _close(self) -> None:
        """Build the tuples again, the inner ones first, and then hash the keys of the dicts."""
        for place in sorted(self._opened, reverse=True):
            if isinstance(owner := self._values[place], tuple):
                self._put(place, tuple.__new__(type(owner), self._opened.pop(place)))
        for place, parts in self._opened.items():
            size = len(owner := self._values[place])
            owner.clear()
            owner.update(zip(parts[size:], parts, strict=False))


def _recast(value: Any, kind: Any) -> Any:
    """Return the equal value of another class; ``MISSING`` if that class has none any more."""
    if kind is type(value):
        return value
    if kind is tuple and type(value) is list:
        return tuple(value)
    with suppress(TypeError, ValueError):
        if issubclass(kind, tuple):
            is_complete = len(getattr(kind, "_fields", value)) == len(value)
            own = tuple.__new__(kind, value) if is_complete else None
        else:
            own = kind(value.value if isinstance(value, Enum) else value)
        if own == value or (own != own and value != value):  # NaN is unequal to itself
            return own
    # A member may equal more than its ``value``.
    members: Iterable[Enum] = kind if isinstance(kind, EnumType) else ()
    return next((member for member in members if member == value), MISSING)
