"""What tells users their mistakes: models that are not as ``model`` describes, in one line each."""

from __future__ import annotations

import difflib
import inspect
import warnings
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from enum import Enum
from types import GeneratorType
from typing import Any

from model_check.claims import Goal, Property, Witness, takes
from model_check.content import Numbering, attributes_in, written
from model_check.errors import FAULTS, ModelError, beginning_of, in_one_line, place_of
from model_check.model import Action, AnyOutcome, Model, Outcome

SEARCHED = (
    *("initial_states", "deliver", "actions", "act", "channel", "may_end", "need_not_happen"),
    *("properties", "witnesses", "goals", "interchangeable"),
    *("rename_state", "rename_message", "rename_fact"),
    *("is_obsolete", "representative", "is_past", "rank"),
)
"""The methods of a model that the search calls; those for reports may be called or not."""
TAKEN = ("no_exception", "no_deadlock")
"""The names of what is claimed of every model."""
WORDS = {"invariants": "properties", "safety": "properties", "liveness": "goals"}
"""What other checkers call these methods."""
INSTEAD_OF = {
    **dict.fromkeys(("list", "deque", "ndarray"), "a tuple"),
    **dict.fromkeys(("dict", "defaultdict", "OrderedDict", "Counter"), "a tuple of pairs"),
    "mappingproxy": "a tuple of pairs",
    "set": "a frozenset",
    "bytearray": "bytes",
}
"""What can be a part of a state or a message where these cannot."""


def refuse_malformed(model: Model[Any, Any, Any, Any]) -> None:
    """Raise ``ModelError`` unless a model has the form that this file describes."""
    if isinstance(model, type) and issubclass(model, Model):
        raise ModelError(f"{model.__name__} is a class: give an instance, {model.__name__}()")
    if not isinstance(model, Model):
        raise ModelError(f"{written(model)} is no model_check.Model")
    for name, method in vars(Model).items():
        if name.startswith("_") or not callable(method):
            continue
        given = getattr(model, name)
        if not callable(given):
            raise ModelError(f"the model's attribute {name} hides the method of that name")
        if name in SEARCHED and getattr(type(model), name, None) is not method:
            self, *others = inspect.signature(method).parameters
            if not takes(given, others):
                what = ", ".join([self, *others])
                wrong = ModelError(f"{name}() of the model must have the parameters ({what})")
                raise wrong.at(beginning_of(given))
    processes = getattr(model, "processes", ())
    if isinstance(processes, Collection) and not isinstance(processes, Sequence):
        model.processes = processes = tuple(processes)  # a set has no places
    if not isinstance(processes, Sequence) or not processes:
        raise ModelError("processes must be given as a tuple, such as (0, 1, 2)")
    try:
        is_ascending = list(processes) == sorted(set(processes))
    except TypeError:  # they have no order, or no hash
        is_ascending = False
    if not is_ascending:
        raise ModelError(f"processes must be distinct and ascending, not {written(processes)}")
    for initial in _listed(model, "initial_states"):
        if not isinstance(initial, tuple | list) or len(initial) != len(processes):
            what = f"tuples with one state for each process, not {written(initial)}"
            wrong = ModelError(f"initial_states() must list {what}")
            raise wrong.at(beginning_of(model.initial_states))
        refuse_unhashable("a state", initial, model.initial_states)
    names: set[str] = set()
    for name, kind in (("properties", Property), ("witnesses", Witness), ("goals", Goal)):
        for claim in _listed(model, name, may_be_empty=True):
            if not isinstance(claim, kind):
                belongs = f": {claim.name} belongs in goals()" if isinstance(claim, Goal) else ""
                wrong = ModelError(f"{name}() must list instances of {kind.__name__}{belongs}")
                raise wrong.at(beginning_of(getattr(model, name)))
            if claim.name in TAKEN:
                raise ModelError(f"the checker has a claim {claim.name} of its own: rename yours")
            if claim.name in names:
                raise ModelError(f"two claims have the name {claim.name}")
            if isinstance(claim, Property) and not claim.takes_its_values():
                over = len(claim.over)
                what = f"as many values as its over has quantifiers, which is {over}"
                function = "mapping" if hasattr(claim, "mapping") else "predicate"
                wrong = ModelError(f"the {function} of {claim.name} must take {what}")
                raise wrong.at(beginning_of(getattr(claim, function)))
            names.add(claim.name)
    groups = _listed(model, "interchangeable", may_be_empty=True)
    if not all(isinstance(group, Iterable) for group in groups):
        raise ModelError("interchangeable() must list groups of processes")
    members = [process for group in groups for process in group]
    if len(set(members)) < len(members) or not set(members) <= set(processes):
        raise ModelError("interchangeable() must list disjoint groups of the model's processes")
    for name, meant in _misspelt(type(model)):
        warnings.warn(f"nothing calls {name}() of the model: is it {meant}()?", stacklevel=1)


def _misspelt(kind: type[Model[Any, Any, Any, Any]]) -> list[tuple[str, str]]:
    """Methods that nothing calls, with the one of ``Model`` that each is almost called like."""
    own = [one for one in kind.__mro__ if one not in Model.__mro__]
    methods = {
        name: found
        for one in own
        for name, found in vars(one).items()
        if inspect.isfunction(found) and not name.startswith("_")
    }
    called = {name for found in methods.values() for name in found.__code__.co_names}
    missing = [name for name in vars(Model) if name not in methods and not name.startswith("_")]
    words = {name: name for name in missing} | {w: n for w, n in WORDS.items() if n in missing}
    return [
        (name, words[meant])
        for name in methods
        if name not in vars(Model) and name not in called
        for meant in difflib.get_close_matches(name, words, n=1, cutoff=0.8)
    ]


def _listed(
    model: Model[Any, Any, Any, Any], name: str, *, may_be_empty: bool = False
) -> list[Any]:
    """What a method of the model lists."""
    method = getattr(model, name)
    try:
        given = method()
        if isinstance(given, str) or not isinstance(given, Iterable):
            what = written(given)[:80]
            wrong = ModelError(f"{name}() of the model must return a list, not {what}")
            raise wrong.at(beginning_of(method))
        found = list(given)
    except ModelError as error:
        error.at(place_of(error))
        raise
    except FAULTS as error:  # the model may be anybody's
        raise ModelError(f"{name}() of the model: {in_one_line(error)}") from error
    if not found and not may_be_empty:
        raise ModelError(f"{name}() of the model lists nothing").at(beginning_of(method))
    return found


def refuse_unknown(names: Iterable[str], claims: Iterable[Property | Goal]) -> None:
    """Raise ``ModelError`` if a name is that of no claim: nothing would be judged."""
    known = [claim.name for claim in claims]
    for name in names:
        if name not in known:
            raise ModelError(f"unknown property {name!r}: there are {', '.join(known)}")


def actions_of(model: Model[Any, Any, Action, Any], process: int, state: object) -> list[Action]:
    """What the model offers a process to do; a text would be taken for its letters."""
    offered: object = model.actions(process, state)
    if isinstance(offered, str) or not isinstance(offered, Iterable):
        wrong = ModelError(
            f"actions() of the model must return a list of actions, not {written(offered)}"
        )
        raise wrong.at(beginning_of(model.actions))
    return list(offered)


def outcomes_of(
    processes: Sequence[int], method: Callable[..., Any], *arguments: Any
) -> list[AnyOutcome] | str:
    """All that may come of a step, which is a call of ``act`` or ``deliver``; or how it fails.

    A step that fails is a finding. Raises ``ModelError`` if what it returns cannot be read.
    """
    try:
        found = method(*arguments)
        outcomes = [*found] if type(found) in (list, GeneratorType) else [found]
    except ModelError as error:
        error.at(beginning_of(method))
        raise
    except FAULTS as error:
        return in_one_line(error, method)
    if type(found) is tuple and found and all(isinstance(one, Outcome) for one in found):
        outcomes = [*found]
    for outcome in outcomes:
        if wrong := _malformed(outcome):
            call = f"{getattr(method, '__name__', 'a step')}({', '.join(map(written, arguments))})"
            raise ModelError(f"{call} {wrong}").at(beginning_of(method))
        for target, _ in outcome.sends:
            if target == arguments[0] or target not in processes:
                whom = f"{written(target)}, which is no process"
                told = f"it sends a message to {'itself' if target in processes else whom}"
                return str(ModelError(told).at(beginning_of(method)))
    return outcomes


def _malformed(outcome: Any) -> str:
    """Why this cannot be read as an outcome; nothing if it can."""
    if not issubclass(type(outcome), Outcome):
        return f"must return an Outcome, not {written(outcome)}"
    if type(outcome.sends) is not tuple and isinstance(outcome.sends, Iterator):
        return "sends what can be read only once: put tuple() around it"
    try:
        for _, _ in outcome.sends:
            pass
    except (TypeError, ValueError):
        return f"must send a tuple of pairs (receiver, message), not {written(outcome.sends)}"
    if not isinstance(outcome.facts, (tuple, list)):
        return f"must return a tuple of facts, not {written(outcome.facts)}"
    if not isinstance(outcome.step, (tuple, list)):
        return f"must return a tuple as its step, not {written(outcome.step)}"
    return ""


def refuse_unhashable(
    what: str, values: Iterable[object], method: Callable[..., object] | None = None
) -> None:
    """Raise ``ModelError`` if a value cannot be compared by content, and say what to do about it.

    The ``method`` of the model has returned it.
    """
    for value in values:
        try:
            hash(value)
        except TypeError as error:
            kind = str(error).rpartition("unhashable type: ")[2].strip("')")
            name = kind.rpartition(".")[2]
            instead = f"declare {name} as a dataclass with frozen=True"
            if name in INSTEAD_OF:
                instead = f"use {INSTEAD_OF[name]} for the {name}"
            told = f"{what} is not hashable (unhashable type: {kind}): {written(value)}; {instead}"
            raise ModelError(told).at(beginning_of(method) if method else "") from None


def number_of(numbering: Numbering[Any], what: str, value: Any, *place: int) -> int:
    """The number of a state, a message or a fact, in a place if it has one.

    Raises ``ModelError`` if it cannot be compared by content.
    """
    new = len(numbering.all)
    try:
        number = numbering.of((*place, value) if place else value)
    except TypeError:
        refuse_unhashable(what, [value])
        raise
    if number == new and type(value) is not tuple:
        _refuse_incomparable(value)
    return number


def _refuse_incomparable(value: object) -> None:
    """Raise ``ModelError`` if a value has fields, but no ``__eq__`` that compares them."""
    if type(value).__eq__ is not object.__eq__ or isinstance(value, Enum) or callable(value):
        return
    if attributes_in(value):
        raise ModelError(f"values are compared by content: give {type(value).__name__} an __eq__")
