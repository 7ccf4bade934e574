"""Save any graph of objects as nested tuples, which are equal if the graphs are alike.

``pickle`` would give different bytes for equal strings and sets, and so several states for one. An
object is taken apart as ``pickle`` does it, though, so ``__getstate__`` and ``__reduce__`` apply.
"""

import logging
import sys
from collections.abc import Iterable
from enum import Enum
from types import FunctionType, ModuleType
from typing import Any

from model_check.core.errors import ModelError, first_line
from model_check.core.values import PLAIN, recipe, resolved, show

Saved = Any
"""A plain value, or a tuple that begins with its kind: a container, ``object``, or one of these."""
SEEN, SAME, CONSTANT, FLAT = range(4)
"""A second reference to an object; one that needs no copy; one of a module or a class; and a tuple
of plain values, which needs no copy either."""
Seen = dict[int, tuple[int, object]]
"""The objects that were met, by their ``id``, each with its number."""
UNCOPIED = bool, float, type, Enum, ModuleType, logging.Logger


class Unsavable(Exception):
    """A value cannot be copied."""

    place = ""
    """The attributes and keys that lead to it."""


class Saver:
    """Saves and restores values. Those of a module or a class are not copied, and must stay."""

    def __init__(self) -> None:
        self._constants: dict[int, tuple[str, object]] = {}
        self._owners: set[object] = set()
        self._ways: dict[type, type] = {}

    def keep(self, name: str, value: object) -> None:
        """Let a value stay the same object in every copy, whatever happens to it."""
        self._constants[id(value)] = name, value

    def keep_constants_of(self, kind: Any) -> None:
        """Keep the values of a class and of its module, since code may compare them with ``is``."""
        for owner in *getattr(kind, "__mro__", ()), sys.modules.get(kind.__module__):
            if owner is not None and owner not in self._owners:
                self._owners.add(owner)
                for name, value in [*vars(owner).items()]:
                    if not name.startswith("_") or name[1:2].isupper():
                        self._keep_attribute(owner, name, resolved(value))

    def _keep_attribute(self, owner: Any, name: str, value: object) -> None:
        is_class = isinstance(owner, type)
        if not (type(value) in PLAIN or callable(value) or isinstance(value, (tuple, *UNCOPIED))):
            full_name = f"{owner.__name__}.{name}" if is_class else name
            self._constants.setdefault(id(value), (full_name, value))

    def save(self, value: Any, seen: Seen | None = None) -> Saved:
        """Return a value as nested tuples. Raises ``Unsavable``."""
        if seen is None:
            seen = {}
        kind = type(value)
        if kind in PLAIN:
            return value
        way = self._ways.get(kind) or self._way_of(kind)
        if way is tuple:
            for item in value:
                if type(item) not in PLAIN:
                    return tuple, kind, self._save_all(value, seen)
            return (FLAT, kind, value) if kind is tuple else (tuple, kind, (*value,))
        if (key := id(value)) in seen:
            return SEEN, seen[key][0]
        if way is type or (kind is FunctionType and "<" not in value.__qualname__):
            return SAME, kind, value
        if key in self._constants:
            return CONSTANT, key, self._constants[key][0]

        seen[key] = len(seen), value  # which keeps a temporary object's ID from being reused
        if kind is dict:
            return dict, self._save_pairs(value, seen)
        if kind is list:
            return list, self._save_all(value, seen)
        if kind is set or kind is frozenset:
            return kind, self._save_all(sorted(value, key=repr), seen)
        return self._save_object(value, seen)

    def _way_of(self, kind: type) -> type:
        """Return what a class's values are saved like: a ``tuple``, ``type`` or ``object``."""
        way: type = object
        if kind is tuple or (issubclass(kind, tuple) and hasattr(kind, "_fields")):
            way = tuple
        elif issubclass(kind, UNCOPIED):
            way = type
        elif kind not in (list, dict, set):
            self.keep_constants_of(kind)
        self._ways[kind] = way
        return way

    def _save_all(self, items: Iterable[Any], seen: Seen) -> tuple[Saved, ...]:
        # Most items are plain, and a call for each would double the time of a search.
        return tuple([item if type(item) in PLAIN else self.save(item, seen) for item in items])

    def _save_pairs(self, value: dict[Any, Any], seen: Seen) -> tuple[tuple[Saved, Saved], ...]:
        pairs = []
        for pair in value.items():
            key, item = pair
            if type(item) in PLAIN and type(key) in PLAIN:
                pairs.append(pair)
                continue
            try:
                saved_key = key if type(key) in PLAIN else self.save(key, seen)
                pairs.append((saved_key, self.save(item, seen)))
            except Unsavable as error:
                error.place = _step(key) + error.place
                raise
        return tuple(pairs)

    def _save_object(self, value: Any, seen: Seen) -> Saved:
        try:
            make, arguments, state, items, pairs = recipe(value)
        except ModelError:
            raise
        except Exception as error:
            raise Unsavable(first_line(error)) from None
        parts = arguments or None, state, items or None, pairs or None
        return object, make, type(value), *self._save_all(parts, seen)

    def restore(self, saved: Saved, made: list[Any] | None = None) -> Any:
        """Return a new copy of a saved value."""
        if type(saved) is not tuple:
            return saved
        if made is None:
            made = []
        kind = saved[0]
        if kind is FLAT or kind is SAME:
            return saved[2]
        if kind is dict:
            value: dict[Any, Any] = {}
            made.append(value)
            for key, item in saved[1]:
                key = self.restore(key, made) if type(key) is tuple else key
                value[key] = self.restore(item, made) if type(item) is tuple else item
            return value
        if kind is list:
            items: list[Any] = []
            made.append(items)
            items += self._restore_all(saved[1], made)
            return items
        if kind is tuple:
            return tuple.__new__(saved[1], self._restore_all(saved[2], made))
        if kind is SEEN:
            return made[saved[1]]
        if kind is CONSTANT:
            return self._constants[saved[1]][1]
        return self._restore_new(saved, made)

    def _restore_all(self, items: Iterable[Saved], made: list[Any]) -> list[Any]:
        return [self.restore(item, made) if type(item) is tuple else item for item in items]

    def _restore_new(self, saved: Saved, made: list[Any]) -> Any:
        number = len(made)
        made.append(None)
        if saved[0] is not object:
            made[number] = saved[0](self._restore_all(saved[1], made))
            return made[number]
        value = made[number] = saved[1](*self.restore(saved[3], made) or ())
        state, items, pairs = self._restore_all(saved[4:], made)
        set_state = getattr(type(value), "__setstate__", None)
        is_generated = getattr(set_state, "__module__", "") == "dataclasses"  # see ``recipe``
        if state is not None and set_state and not is_generated:
            set_state(value, state)
        elif state is not None:
            attributes, slots = state if isinstance(state, tuple) else (state, {})
            if attributes:
                vars(value).update(attributes)
            for name, item in slots.items():
                object.__setattr__(value, name, item)
        for item in items or ():
            value.append(item)
        for key, item in pairs or ():
            value[key] = item
        return value


def place_of_difference(one: Saved, other: Saved) -> str:
    """Return the attributes and keys that lead to the first part in which two values differ."""
    if type(one) is not tuple or type(other) is not tuple:
        return ""
    if one[:1] == other[:1] == (dict,):
        for (key, item), pair in zip(one[1], other[1], strict=False):
            if (key, item) != pair:
                return _step(key) + place_of_difference(item, pair[1]) if key == pair[0] else ""
        return ""
    unequal = ((a, b) for a, b in zip(one, other, strict=False) if a != b)
    return place_of_difference(*next(unequal, (None, None)))


def text_of(saved: Saved) -> str:
    """Format a saved value. Unlike a ``repr``, the text is the same in every process."""
    if type(saved) is not tuple:
        return show(saved)
    kind, *parts = saved
    if kind is dict:
        return ", ".join(f"{text_of(key)}={text_of(item)}" for key, item in parts[0]).join("{}")
    if kind is object:
        name, filled = parts[1].__name__, [part for part in parts[3:] if part not in _EMPTY]
        arguments = [parts[2] or (FLAT, tuple, ())]
        return f"{name}({', '.join(text_of(part).strip('{}') for part in filled or arguments)})"
    if kind in (SEEN, SAME, CONSTANT):
        return "..." if kind == SEEN else show(parts[-1])
    name = parts[0].__name__ if kind is tuple and parts[0] is not tuple else ""
    return name + ", ".join(map(text_of, parts[-1])).join("()" if kind in (tuple, FLAT) else "[]")


_EMPTY = None, (FLAT, tuple, ())


def _step(key: object) -> str:
    return f".{key}" if isinstance(key, str) and key.isidentifier() else f"[{key!r}]"
