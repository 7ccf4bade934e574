"""What the user's code reaches outside its arguments: its model, classes, modules and closures.

A search evaluates each step once, and in no order of any run. So what one step leaves there would
reach steps of other runs, and is refused. What the code compares with ``is`` must stay itself.
"""

import dis
import inspect
from collections.abc import Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path
from types import CodeType, FunctionType, MappingProxyType, MethodType, ModuleType
from typing import Any

from model_check.core.errors import LIBRARIES, CheckerFault, ModelError
from model_check.core.values import (
    FROZEN_DICTS,
    PLAIN,
    attributes_in,
    contents,
    is_unique,
    new_search,
    resolved,
)
from model_check.diagnostics.validation import names_in_code
from model_check.model import AllWhere, AnyState, Goal, Property, StepGroup

OURS = (f"{Path(__file__).parents[2] / name}/" for name in ("model_check", "spec"))
NOT_THE_USERS = *LIBRARIES, *OURS
Place = tuple[str, int]
"""The name of a variable, and the ``id`` of what has it."""


@contextmanager
def watching(root: object) -> Iterator[None]:
    """Search within the block. Raises ``ModelError`` if a variable of this code changes."""
    code = _Surroundings(root)
    before = code.contents()
    try:
        with new_search(code.constants()):
            yield
    except CheckerFault:  # such a change may explain it
        _compare(before, _Surroundings(root).contents())
        raise
    _compare(before, _Surroundings(root).contents())


def _compare(before: dict[Place, Hashable], after: dict[Place, Hashable]) -> None:
    if changed := [place[0] for place in after if after[place] != before.get(place, after)]:
        raise ModelError(
            f"{changed[0]} has changed, and all processes and runs share it: keep it in the "
            "state of a process, or on a node's disk; for a cache, use functools.cache"
        )


class _Surroundings:
    """The variables that the user's code reaches from an object, and mentions."""

    def __init__(self, root: object) -> None:
        self._variables: dict[Place, object] = {}
        self._functions: list[FunctionType] = []
        self._names: set[str] = set()
        owners: list[Any] = []
        pending, seen = [root], set[int]()
        for value in pending:  # the list grows meanwhile
            if id(value) not in seen and type(value) not in PLAIN:
                seen.add(id(value))
                pending += self._parts(value, owners)
        for owner in owners:
            title = owner.__name__ if isinstance(owner, type | ModuleType) else type(owner).__name__
            for name in self._names & _attributes(owner).keys():
                if not isinstance(getattr(type(owner), name, None), cached_property):
                    self._variables[f"{title}.{name}", id(owner)] = _attributes(owner)[name]

    def _parts(self, value: Any, owners: list[Any]) -> Iterable[object]:
        if isinstance(value, MethodType):
            return value.__self__, value.__func__
        if isinstance(value, staticmethod | classmethod):
            return (value.__func__,)
        if isinstance(value, property):
            return (value.fget,)
        if isinstance(value, partial):
            return value.func, *value.args
        if isinstance(value, FunctionType):
            return self._of_function(value)
        if type(value) in (tuple, list, set, frozenset):
            return [*value]
        if type(value) in (dict, MappingProxyType, *FROZEN_DICTS):
            return [*value.values()]
        if isinstance(value, Property | Goal | AnyState | AllWhere | StepGroup):
            return _attributes(value).values()
        if _is_own(value) or _is_own(type(value)):
            owners.append(value)
            return *_attributes(value).values(), type(value), *getattr(value, "__bases__", ())
        return [value.__wrapped__] if hasattr(type(value), "cache_info") else ()

    def _of_function(self, function: FunctionType) -> list[object]:
        # The closure of annotations holds all that Python notes in a class.
        if not _is_own(function) or function.__name__ == "__annotate__":
            return [*vars(function).values()]  # what a decorator has wrapped
        self._functions.append(function)
        self._names.update(names := [*names_in_code(function.__code__)])
        scope = function.__globals__
        used = {(name, id(scope)): resolved(scope[name]) for name in names if name in scope}
        for name, cell in zip(
            function.__code__.co_freevars, function.__closure__ or (), strict=True
        ):
            with suppress(ValueError):  # it is not set yet
                used[name, id(cell)] = cell.cell_contents
        defaults = function.__defaults__, function.__kwdefaults__, vars(function)
        self._variables |= {
            (f"a default of {function.__qualname__}", id(function)): defaults,
            **used,
        }
        return [*used.values()]

    def contents(self) -> dict[Place, Hashable]:
        return {place: contents(value) for place, value in self._variables.items()}

    def constants(self) -> Iterator[object]:
        """Yield the values that ``is`` may tell from an equal copy.

        If no code does that, a copy is no further state, and a renamed constant stays the same.
        """
        if not any(_tests_identity(each.__code__, each.__globals__) for each in self._functions):
            return
        values, seen = [*self._variables.values()], set[int]()
        for value in values:  # the list grows meanwhile
            if id(value) not in seen and not (type(value) in PLAIN or is_unique(value)):
                seen.add(id(value))
                yield value
                if isinstance(value, tuple | list):
                    values += value
                elif isinstance(value, Mapping):
                    values += value.values()


def _tests_identity(code: CodeType, scope: dict[str, Any]) -> bool:
    """Return whether code has an ``is`` whose right side may have an equal copy."""
    operand: object = object  # a value that is not unique
    for instruction in dis.get_instructions(code):
        name, argument = instruction.opname, instruction.argval
        if name == "IS_OP" and (operand is object or not is_unique(operand)):
            return True
        if name == "LOAD_GLOBAL" and argument in scope:
            operand = resolved(scope[argument])
        elif name == "LOAD_ATTR" and isinstance(operand, type | ModuleType):
            operand = inspect.getattr_static(operand, argument, object)
        else:
            is_literal = name in ("LOAD_CONST", "LOAD_COMMON_CONSTANT")
            operand = None if is_literal else object
    inner = (constant for constant in code.co_consts if isinstance(constant, CodeType))
    return any(_tests_identity(each, scope) for each in inner)


def _attributes(value: object) -> dict[str, object]:
    if isinstance(value, type | ModuleType):
        return {name: resolved(each) for name, each in [*vars(value).items()]}
    with suppress(Exception):  # the rule for values applies: a cache may be omitted, or be a hash
        if isinstance(value, Hashable):
            hash(value)
        if type(state := value.__getstate__()) is dict:
            return state
    return {name: getattr(value, name) for name in attributes_in(value)}


def _is_own(value: object) -> bool:
    """Return whether the user has written a function, a module, or a class or one of its bases."""
    if isinstance(value, type):
        return any(map(_is_in_own_file, value.__mro__))
    return isinstance(value, FunctionType | ModuleType) and _is_in_own_file(value)


def _is_in_own_file(value: Any) -> bool:
    try:
        return not inspect.getfile(value).startswith(NOT_THE_USERS)
    except TypeError, OSError:  # it is built in, or was typed at a prompt
        return getattr(value, "__module__", "") == "__main__"
