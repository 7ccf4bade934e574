"""Evaluate a function once for all arguments that agree in the fields that it reads.

Most rules read little: a server rejects a request of an older term, whatever its log and the
request's entries are. A pure function cannot distinguish arguments that agree in all that it has
read, so it reads the same of them, and returns the same result.

The reads are recorded, not inferred from the rules. Reading a field that holds another *record* (a
dataclass with slots) reveals only that record's class. The function gets copies of its arguments,
because Python compares an object with itself, such as a constant or a cached key, without reading.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import fields, is_dataclass
from itertools import count
from threading import Lock
from typing import Any, Self

from model_check.core.values import Content, Numbering, names_in

INSTRUMENTATION_LOCK = Lock()
"""Only one thread at a time may instrument classes."""
LEFT, RIGHT = range(2)
"""The two arguments of a function. They also number the field that is an argument itself."""


class Argument:
    """A value, as the function gets it, with the number of what each of its fields holds."""

    __slots__ = ("fields", "number", "value")

    def __init__(self, number: int, value: Any) -> None:
        self.number, self.value = number, value
        self.fields: dict[int, int] = {}


class Group:
    """Values of one argument. It remembers how it was split, since functions read much the same."""

    def __init__(self, members: list[Argument]) -> None:
        self.members = members
        self.numbers = [member.number for member in members]
        self._parts: dict[int, dict[int | None, Group]] = {}

    def split(self, field: int) -> dict[int | None, Group]:
        """Return the members by what they hold in a field."""
        if field not in self._parts:
            found = defaultdict(list)
            for member in self.members:
                found[member.fields.get(field)].append(member)
            self._parts[field] = {v: Group(found[v]) if len(found) > 1 else self for v in found}
        return self._parts[field]


class Pairs:
    """A set of pairs of arguments, as a union of products of two groups."""

    def __init__(self, products: list[tuple[Group, Group]]) -> None:
        self.products = products
        self.first = products[0][LEFT].members[0], products[0][RIGHT].members[0]
        self._parts: dict[int, list[Pairs]] = {}

    def split(self, field: int, side: int) -> list[Pairs]:
        """Return a set for each value of a field, in order; none if all pairs agree in it."""
        if field not in self._parts:
            found = defaultdict(list)
            for left, right in self.products:
                for value, part in (left if side == LEFT else right).split(field).items():
                    found[value].append((part, right) if side == LEFT else (left, part))
            self._parts[field] = [*map(Pairs, found.values())] if len(found) > 1 else []
        return self._parts[field]


class ReadSets:
    """Records which fields of its arguments a function reads. Use it as a context manager."""

    def __init__(self, *, is_recording: bool) -> None:
        """Without ``is_recording``, the arguments are not copied, and none stands for another."""
        self._is_recording = is_recording
        self._read: dict[int, None] = {}
        """The numbers of the fields that were read, in order."""
        self._side_of = [LEFT, RIGHT]
        """The argument to which each field belongs."""
        self._fields_at: dict[tuple[object, type], dict[str, int]] = {}
        """For a place and the class of a record there, the number of each of its fields."""
        self._watched: dict[int, dict[str, int]] = {}
        """The same numbers, by the identity of each record in an argument."""
        self._slots: dict[type, dict[str, Any]] = {}
        self._replaced: dict[tuple[type, str], Any] = {}
        """The slots that recording properties have replaced, by class and name."""
        self._values = Numbering[Any]()
        self._alive: list[object] = []

    def __enter__(self) -> Self:
        INSTRUMENTATION_LOCK.acquire()
        return self

    def __exit__(self, *_: object) -> None:
        for (kind, name), slot in self._replaced.items():
            setattr(kind, name, slot)
        INSTRUMENTATION_LOCK.release()

    def cases[T](self, function: Callable[..., T], pairs: Pairs) -> Iterator[tuple[Pairs, T]]:
        """Divide pairs into cases in which a function reads the same, each with its result."""
        pending = [pairs]
        while pending:
            pairs = pending.pop()
            self.forget()
            result = function(*pairs.first)
            for field in self._read:
                if parts := pairs.split(field, self._side_of[field]):
                    pairs = parts[0]
                    pending += parts[:0:-1]
            yield pairs, result

    def forget(self) -> None:
        """Forget what the function has read so far, except for the classes of its arguments."""
        self._read.clear()
        self._read[LEFT] = self._read[RIGHT] = None

    def fields_read(self, side: int) -> set[int]:
        """Return the fields of one argument that have been read since ``forget``."""
        return {field for field in self._read if self._side_of[field] == side}

    def pattern(self, value: Any) -> object:
        """Describe a value, with the place of each part that is a record of an argument."""
        if not self._is_recording or type(value).__hash__ is None:
            return object()  # it equals no other pattern
        if numbers := self._watched.get(id(value)):
            return min(numbers.values())
        if names := names_in(value):
            return type(value), *[self.pattern(getattr(value, name)) for name in names]
        if type(value) is tuple:
            return tuple, *map(self.pattern, value)
        return Content(value)

    def group(
        self,
        side: int,
        numbers: Sequence[int],
        values: Sequence[Any],
        derive: Callable[[list[Any]], Sequence[Sequence[object]]] = lambda _: (),
    ) -> Group:
        """Return the values of one argument; ``derive`` is ``CoreModel.derived_states``."""
        copies = [*map(self._copy, values)]
        members = [*map(Argument, numbers, copies, strict=False)]
        derived = derive(copies) if self._is_recording else ()
        self._alive += copies, derived
        for i, member in enumerate(members):
            is_recorded = self._is_recorded(member, side)
            others = derived[i] if is_recorded and derived else ()
            places = [self._watch(member, side, (side, n), one) for n, one in enumerate(others)]
            whole = (type(member.value), *places) if is_recorded else i
            member.fields[side] = self._values.of(whole)
        return Group(members)

    def _is_recorded(self, argument: Argument, side: int) -> bool:
        """Watch an argument. Return whether any use of it is recorded, even as a key of a cache."""
        if not self._slots_of(type(argument.value)):
            return False
        self._watch(argument, side, side, argument.value)
        self._read.clear()
        hash(argument.value)
        return len(self._read) == len(argument.fields)

    def _watch(self, argument: Argument, side: int, place: object, value: Any) -> object:
        """Register the fields in a part of an argument. Return what a read of it reveals."""
        kind = type(value)
        if not (slots := self._slots_of(kind)):
            return (value,)
        if id(value) in self._watched:  # a derived state shares it
            return min(self._watched[id(value)].values())
        if (place, kind) not in self._fields_at:
            self._fields_at[place, kind] = dict(zip(slots, count(len(self._side_of))))
            self._side_of += [side] * len(slots)
        numbers = self._watched[id(value)] = self._fields_at[place, kind]
        for field, slot in zip(numbers.values(), slots.values(), strict=True):
            revealed = self._watch(argument, side, field, slot.__get__(value))
            argument.fields[field] = self._values.of(revealed)
        return kind

    def _copy(self, value: Any) -> Any:
        """Return a value that shares no record with any other."""
        if not (slots := self._slots_of(type(value))):
            return value
        copy = object.__new__(type(value))
        for slot in slots.values():
            slot.__set__(copy, self._copy(slot.__get__(value)))
        return copy

    def _slots_of(self, kind: type) -> dict[str, Any]:
        """Return the slots of a record's class, and instrument it; none for any other class."""
        if kind not in self._slots:
            owners = _owners_of_fields(kind) if self._is_recording else {}
            self._slots[kind] = {name: self._instrument(owners[name], name) for name in owners}
        return self._slots[kind]

    def _instrument(self, kind: type, name: str) -> Any:
        """Make a field record when it is read, and return its slot."""
        if (kind, name) not in self._replaced:
            slot = self._replaced[kind, name] = vars(kind)[name]
            watched, read, value_in = self._watched, self._read, slot.__get__

            def get(record: object) -> Any:
                if numbers := watched.get(id(record)):
                    read[numbers[name]] = None
                return value_in(record)

            setattr(kind, name, property(get, slot.__set__))
        return self._replaced[kind, name]


def _owners_of_fields(kind: type) -> dict[str, type]:
    """Return the class that has the slot of each field, if instances hold only compared slots."""
    owners = {name: base for base in kind.__mro__[::-1] for name in vars(base).get("__slots__", ())}
    if kind.__dictoffset__ or not is_dataclass(kind):
        return {}
    return owners if {*owners} == {f.name for f in fields(kind) if f.compare} else {}
