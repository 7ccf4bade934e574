"""Guard the methods of user-defined models.

A user's method may return an unusable value, and a user's helper may accidentally have the name of
a method that only reports call. So the results of the checker's calls are validated: each is
converted, or an error names the method. The user's own calls are not affected.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable
from dataclasses import replace
from functools import wraps
from pathlib import PurePath
from typing import Any

from model_check.core.errors import (
    FAULTS,
    ModelError,
    definition_of,
    first_line,
    is_checker,
    location_of,
)
from model_check.core.model import CoreModel
from model_check.core.values import show, written
from model_check.model.diagram_style import Look
from model_check.model.omission import Omission


def guard(kind: type) -> None:
    """Wrap the methods of a new class, and let other files import its module."""
    for name in vars(kind).keys() & CONVERTERS.keys():
        setattr(kind, name, _guarded(name, vars(kind)[name]))
    if kind.__module__ == "__main__":
        _name_program()


def _text(found: object, *_: object) -> str:
    return found if isinstance(found, str) else show(found)


def _texts(found: Any, *_: object) -> list[str]:
    if isinstance(found, str):  # it would be iterated as characters
        raise TypeError
    return [*map(_text, found)]


def _list(found: Any, *_: object) -> Any:
    if isinstance(found, str):
        raise TypeError
    iter(found)
    return found


def _hashable(found: Any, *_: object) -> Any:
    hash(found)
    return found


def _model_or_none(found: Any, *_: object) -> Any:
    if not isinstance(found, CoreModel | None):
        raise TypeError
    return found


def _omissions(found: Any, *_: object) -> list[Omission]:
    omissions = [*found]
    if not all(isinstance(one, Omission) for one in omissions):
        raise TypeError
    return omissions


def _fields(found: Any, value: object) -> list[str]:
    if not all(hasattr(value, name) for name in _texts(found)):
        raise TypeError
    return _texts(found)


def _number(found: Any, *_: object) -> float:
    if not 0 <= found < float("inf"):
        raise ValueError
    return float(found)


def _look(found: Look, *_: object) -> Look:
    return replace(found, title=_text(found.title), badge=_text(found.badge))


CONVERTERS: dict[str, tuple[Callable[..., object], str]] = {
    **dict.fromkeys(("description", "name_of", "kind_of_action", "kind_of_message"), (_text, "")),
    **dict.fromkeys(("show", "label"), (_text, "")),
    **dict.fromkeys(("kinds", "changes"), (_texts, "a list of strings")),
    **dict.fromkeys(("initial_states", "initial_messages", "initial_facts"), (_list, "a list")),
    **dict.fromkeys(("properties", "witnesses", "goals", "interchangeable"), (_list, "a list")),
    **dict.fromkeys(
        ("rename_state", "rename_message", "rename_fact"), (_hashable, "a hashable value")
    ),
    "actions": (_list, "a list of actions"),
    "choices": (_list, "a list of choices"),
    "without_shortcuts": (_model_or_none, "a Model or None"),
    "left_unchecked": (_omissions, "a list of Omission"),
    "parts": (_fields, "a list of field names"),
    "weight": (_number, "a number that is not negative"),
    "look": (_look, "a Look"),
    "is_crash": (lambda found, *_: bool(found), ""),
}
"""For each method, a converter for its result and a description of the expected result.

Steps are checked elsewhere.
"""


def _guarded(name: str, given: Any) -> Any:
    """Wrap a method, so that it raises ``ModelError`` if the checker cannot use its result."""
    if isinstance(given, staticmethod | classmethod):
        return type(given)(_guarded(name, given.__func__))
    if not callable(given):
        return given  # validation rejects it before the search
    convert, expected = CONVERTERS[name]

    @wraps(given)
    def method(*arguments: Any, **named: Any) -> Any:
        if not is_checker(sys._getframe(1).f_code.co_filename):
            return given(*arguments, **named)
        try:
            found = given(*arguments)
        except ModelError:
            raise
        except FAULTS as error:
            problem = ModelError(f"{name}() of the model raised {first_line(error)}")
            raise problem.at(location_of(error) or definition_of(given)) from error
        try:
            return convert(found, *arguments[-1:])
        except (TypeError, ValueError, ArithmeticError, AttributeError):
            problem = ModelError(
                f"{name}() of the model must return {expected}, not {written(found)}"
            )
            raise problem.at(definition_of(given)) from None

    return method


def _name_program() -> None:
    """Register ``__main__`` under its module name, so that an import loads no second copy."""
    program = sys.modules["__main__"]
    file = getattr(program, "__file__", None) or ""
    name = program.__spec__.name if program.__spec__ else PurePath(file).stem
    if name and name not in sys.stdlib_module_names:
        copy = sys.modules.setdefault(name, program)
        if copy is not program and getattr(copy, "__file__", None) == file:
            problem = (
                f"{file} was also imported as {name}, which has other classes of the same names"
            )
            warnings.warn(f"{problem}: define the classes before that import", stacklevel=4)
