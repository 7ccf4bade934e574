"""Lift the functions of ``spec``: run the same code objects with symbolic built-ins."""

from __future__ import annotations

import builtins
import importlib
from collections.abc import Callable, Mapping
from functools import wraps
from types import FunctionType, ModuleType
from typing import Any, TypeAlias

import z3

from model_check.proof.symbolic.builtin import BUILTINS, as_server_set, merge_numbers, truth
from model_check.proof.symbolic.executor import Unmerged, path
from model_check.proof.symbolic.records import replace
from model_check.proof.symbolic.sequences import Table
from model_check.raft.mutants import PATCHED
from spec.state import Server

Namespaces: TypeAlias = dict[str, dict[str, Any]]
"""The global namespace of each lifted module."""


ALL = {**vars(builtins), **BUILTINS}


def merged_predicate(rule: Callable[..., bool]) -> Callable[..., bool]:
    """Wrap a predicate so that its paths merge into one decision where possible."""

    @wraps(rule)
    def decided(*arguments: Any, **named: Any) -> bool:
        try:
            return path().decide(truth(lambda: rule(*arguments, **named)))
        except Unmerged:
            return rule(*arguments, **named)

    return decided


def merged_number(rule: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function that returns a number or ``None``, to take at most one decision."""

    @wraps(rule)
    def number(*arguments: Any, **named: Any) -> Any:
        now = path()
        if now.outer is not None:
            return rule(*arguments, **named)
        try:
            outcomes = now.outcomes(lambda: rule(*arguments, **named))
        except Unmerged:
            return rule(*arguments, **named)
        known = [(condition, found) for condition, found in outcomes if found is not None]
        is_known = z3.Or([condition for condition, _ in known])
        if len(known) < len(outcomes) and not now.decide(is_known):
            return None
        return merge_numbers(known)

    return number


def unless_idle(rule: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a rule so that all paths on which it does nothing merge into one decision."""

    @wraps(rule)
    def called(*arguments: Any, **named: Any) -> Any:
        server = next((each for each in arguments if isinstance(each, Server)), None)
        idle = IDLE[result](server) if result in IDLE else (server, ())

        def is_idle() -> bool:
            found = rule(*arguments, **named)
            if type(found) is not tuple or type(idle) is not tuple or len(found) != len(idle):
                return found is idle
            return all(one is other for one, other in zip(found, idle, strict=True))

        now = path()
        if now.outer is None:
            try:
                if now.decide(truth(is_idle)):
                    return idle
            except Unmerged:
                pass
        return rule(*arguments, **named)

    result = str(rule.__annotations__.get("return"))
    return called


IDLE: dict[str, Callable[[Any], Any]] = {
    "Effects": lambda server: (),
    "Configuration | None": lambda server: None,
}
"""The no-op result by return type. Other rules return the same server and no effects."""


WRAPPER_BY_RETURN_TYPE: dict[str, Any] = {
    "bool": merged_predicate,
    "Term": merged_number,
    "Term | None": merged_number,
    "Index": merged_number,
    "Set[ServerId]": as_server_set,
    "tuple[ServerId, ...]": as_server_set,
}


class Namespace:
    """A symbolic copy of a ``spec`` module, for a rule that calls it by ``module.function``."""

    def __init__(self, names: dict[str, Any]) -> None:
        self.__dict__ = names


def all_rules(namespaces: Namespaces) -> dict[str, Any]:
    """Return the symbolically executable copies of all functions of the Raft rules, by name."""
    last = PATCHED.index("spec.raft")
    return {
        name: value for module in PATCHED[: last + 1] for name, value in namespaces[module].items()
    }


def production() -> dict[str, ModuleType]:
    """Return the unmutated modules of ``spec``."""
    return {name: importlib.import_module(name) for name in PATCHED}


def lift(modules: Mapping[str, ModuleType], contracts: Mapping[str, Any]) -> Namespaces:
    """Copy these modules' functions to run on symbolic values; replace some by contracts."""
    namespaces: Namespaces = {
        name: {**vars(module), "__builtins__": BUILTINS if name in PATCHED else ALL}
        for name, module in modules.items()
    }
    home = {id(vars(module)): namespaces[name] for name, module in modules.items()}
    lifted: dict[int, Any] = {}

    def lifted_copy(function: FunctionType) -> Any:
        if id(function) not in lifted:
            result = function.__annotations__.get("return")
            copy = FunctionType(
                function.__code__,
                home[id(function.__globals__)],
                function.__name__,
                function.__defaults__,
                function.__closure__,
            )
            copy.__kwdefaults__ = function.__kwdefaults__
            copy.__annotations__ = function.__annotations__
            made: Any = copy
            for wrap in (WRAPPER_BY_RETURN_TYPE.get(str(result)), contracts.get(function.__name__)):
                made = wrap(made) if wrap else made
            lifted[id(function)] = made
        return lifted[id(function)]

    everywhere = {"IndexOf": Table, "replace": replace}
    for namespace in namespaces.values():
        for name, value in list(namespace.items()):
            if name in everywhere:
                namespace[name] = everywhere[name]
            elif type(value) is FunctionType and id(value.__globals__) in home:
                namespace[name] = lifted_copy(value)
            elif type(value) is ModuleType and id(vars(value)) in home:
                namespace[name] = Namespace(home[id(vars(value))])
    return namespaces
