"""Guard the checker's calls of a model, so that a mistake gives one line with the method's name.

A method may raise or return an unusable value, and a user's helper may accidentally have the name
of a method. The checker works with a guarded view of the model. The model's own calls stay on the
model itself, and are not affected.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial, update_wrapper
from typing import Any

from model_check.core.errors import ModelError, ask, definition_of
from model_check.core.set_orders import in_any_order, require_any_order
from model_check.core.values import MET, contents, show, written
from model_check.model.diagram_style import Look
from model_check.model.interface import AnyModel, Channel, Model
from model_check.model.omission import Omission

DEFAULTS = ("model_check.core.model", Model.__module__, "model_check.channels.shared_memory")
"""The modules of the default methods. They run on the view, so what they call is guarded."""


def guarded[SomeModel: AnyModel](model: SomeModel) -> SomeModel:
    """Return a model of the same class and attributes, whose methods call those of this one."""
    view = object.__new__(type(model))  # ``copy`` would run code of the model
    state: Any = object.__getstate__(model)
    attributes, slots = state if isinstance(state, tuple) else (state, {})
    vars(view).update(attributes or {})
    for name, value in slots.items():
        object.__setattr__(view, name, value)
    for name, expected in METHODS.items():
        method = getattr(model, name, None)
        if not callable(method) or getattr(method, "__module__", None) in DEFAULTS:
            continue
        if expected and getattr(method, "func", None) is not _call:
            method = update_wrapper(partial(_call, name, method, *expected), method)
        vars(view)[name] = method
    return view


def _call(
    name: str,
    method: Callable[..., Any],
    convert: Callable[..., Any],
    wanted: str,
    /,
    *arguments: Any,
    **keywords: Any,
) -> Any:
    """Call a method, and convert its result. Raise ``ModelError`` if either fails."""
    if keywords:  # the checker passes none, so this is a program that has the model of a trace
        return method(*arguments, **keywords)
    subject = f"{name}() of the model raised"
    found = ask(subject, method, *arguments)
    if convert in (_list, _texts) and isinstance(found, Iterator):  # a generator runs only now
        found = ask(subject, list, found)
    if MET.sets and arguments and name in SEARCH_METHODS:
        require_any_order(method, arguments, in_any_order if convert is _list else contents)
    try:
        return convert(found, *arguments)
    except TypeError, ValueError, ArithmeticError, AttributeError:
        problem = ModelError(f"{name}() of the model must return {wanted}, not {written(found)}")
        raise problem.at(definition_of(method)) from None


def _text(found: object, *_: object) -> str:
    return found if isinstance(found, str) else show(found)


def _list(found: Any, *_: object) -> list[Any]:
    if isinstance(found, str):  # it would be iterated as characters
        raise TypeError
    return [*found]


def _texts(found: Any, *_: object) -> list[str]:
    return [*map(_text, _list(found))]


def _anything(found: object, *_: object) -> object:
    return found


def _integer(found: Any, *_: object) -> int:
    return int(found)


def _round(found: Any, *_: object) -> int | None:
    return None if found is None else int(found)


def _channel(found: object, *_: object) -> Channel:
    if not isinstance(found, Channel):
        raise TypeError
    return found


def _truth(found: object, *_: object) -> bool:
    return bool(found)


def _hashable(found: Any, *_: object) -> Any:
    hash(found)
    return found


def _model_or_none(found: Any, *_: object) -> Any:
    if not isinstance(found, Model | None):
        raise TypeError
    return None if found is None else guarded(found)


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


Expected = tuple[Callable[..., object], str] | None
"""A converter for a result, and what it accepts in words. ``outcomes_of`` checks steps instead."""

SEARCH_METHODS: dict[str, Expected] = {
    **dict.fromkeys(("act", "deliver", "step")),
    **dict.fromkeys(("initial_states", "initial_messages", "initial_facts"), (_list, "a list")),
    **dict.fromkeys(("properties", "witnesses", "goals", "interchangeable"), (_list, "a list")),
    **dict.fromkeys(("may_end", "need_not_happen", "state_constraint"), (_anything, "")),
    **dict.fromkeys(("is_obsolete", "representative", "is_past", "expired_form"), (_anything, "")),
    **dict.fromkeys(
        ("rename_state", "rename_message", "rename_fact"), (_hashable, "a hashable value")
    ),
    **dict.fromkeys(("rank", "round_of_message"), (_integer, "an integer")),
    "round_of_state": (_round, "an integer"),
    "actions": (_list, "a list of actions"),
    "begin": (_list, "a list"),
    "choices": (_list, "a list of choices"),
    "channel": (_channel, "a Channel"),
}
"""The methods whose parameters are checked before a search."""
METHODS: dict[str, Expected] = {
    **SEARCH_METHODS,
    **dict.fromkeys(("frozen_form", "core_of_state", "derived_states"), (_anything, "")),
    **dict.fromkeys(("description", "name_of", "kind_of_action", "kind_of_message"), (_text, "")),
    **dict.fromkeys(("show", "label"), (_text, "")),
    **dict.fromkeys(("kinds", "changes"), (_texts, "a list of strings")),
    "why_refused": (_anything, ""),
    "without_shortcuts": (_model_or_none, "a Model or None"),
    "left_unchecked": (_omissions, "a list of Omission"),
    "parts": (_fields, "a list of field names"),
    "weight": (_number, "a number that is not negative"),
    "look": (_look, "a Look"),
    "is_crash": (_truth, "a truth value"),
}
"""All that the checker calls. A helper may have one of the further names, until that is called."""
