"""All uses of the private names of Hypothesis, which may change with any of its versions."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any, ClassVar

import hypothesis
from hypothesis.stateful import RuleBasedStateMachine

TESTED = "6.140 to 6.170"
DECORATIONS = "_hypothesis_internal_use_seed", "_hypothesis_internal_use_reproduce_failure"
"""The attributes that ``@seed`` and ``@reproduce_failure`` set. Without them both are ignored."""


def _private(owner: object, name: str) -> Any:
    """Return an attribute, or say which version of Hypothesis has it."""
    try:
        return getattr(owner, name)
    except AttributeError:
        raise ImportError(
            f"the stateful tests need {name}, which Hypothesis {hypothesis.__version__} lacks; "
            f"install a version from {TESTED}"
        ) from None


def pretty(value: object) -> str:
    """Return the source of a value, as Hypothesis prints it, or else its ``repr``."""
    try:
        from hypothesis.vendor.pretty import pretty
    except ImportError:
        return repr(value)
    return pretty(value)


def draw(strategy: hypothesis.strategies.SearchStrategy[object]) -> None:
    """Draw from a strategy within the running example."""
    _private(_private(hypothesis.control, "current_build_context")(), "data").draw(strategy)


def decorate_like(test: object, machine_class: type) -> None:
    """Give a test the ``@seed`` and ``@reproduce_failure`` of a machine, and hide its arguments."""
    vars(test).update({name: getattr(machine_class, name, None) for name in DECORATIONS})
    vars(test)["_hypothesis_internal_print_given_args"] = False


class Declaration:
    """A rule, an ``@initialize`` rule or an invariant."""

    def __init__(self, declared: Any) -> None:
        self._declared = declared
        self.function: Callable[..., Any] = _private(declared, "function")

    @property
    def strategies(self) -> dict[str, object]:
        """The strategy or the bundle for each argument of a rule."""
        return {**_private(self._declared, "arguments")}

    @property
    def has_target(self) -> bool:
        """Whether a rule puts its result into a bundle."""
        return bool(_private(self._declared, "targets"))

    @property
    def checks_during_init(self) -> bool:
        """Whether an invariant applies before all ``@initialize`` rules have run."""
        return bool(_private(self._declared, "check_during_init"))

    def is_enabled(self, machine: object) -> bool:
        """Return whether its preconditions hold."""
        return all(holds(machine) for holds in _private(self._declared, "preconditions"))


def declarations(machine: object, kind: str) -> list[Declaration]:
    """Return the "rules", "initializers" or "invariants" of a machine or its class."""
    return [*map(Declaration, _private(_private(machine, "setup_state")(), kind))]


def declared_functions(machine: object) -> list[Callable[..., Any]]:
    """Return the functions of all rules and invariants."""
    kinds = "rules", "initializers", "invariants"
    return [each.function for kind in kinds for each in declarations(machine, kind)]


def with_wrapped_rules(
    machine_class: type, wrap: Callable[[Declaration, bool], Callable[..., Any]]
) -> dict[str, object]:
    """Return the members of a subclass whose rules are ``wrap(rule, is_initial)``."""

    def wrapped(rule: Any, is_initial: bool) -> Any:
        changed = copy(rule)
        changed.function = wrap(Declaration(rule), is_initial)
        return changed

    declared = _private(machine_class, "setup_state")()
    state = replace(
        declared,
        rules=[wrapped(rule, False) for rule in _private(declared, "rules")],
        initializers=[wrapped(rule, True) for rule in _private(declared, "initializers")],
    )
    return {"setup_state": staticmethod(lambda: state)}


class StartsFirst(RuleBasedStateMachine):
    """A machine whose ``@initialize`` rule named ``start`` precedes all others."""

    _ALWAYS_DRAWN: ClassVar[Collection[str]] = ()
    """The rules that every example may use. Hypothesis turns the others off in some examples."""

    def __init__(self) -> None:
        super().__init__()
        with suppress(AttributeError):  # without these names, any rule may be turned off
            rules: Any = self._rules_strategy
            keep = partial(_Enabled, self._ALWAYS_DRAWN)
            rules.enabled_rules_strategy = rules.enabled_rules_strategy.map(keep)
        self._initialize_rules_to_run = _StartFirst(_private(self, "_initialize_rules_to_run"))

    @classmethod
    def _new_test_case(cls) -> Any:
        """Return what ``TestCase`` is for this class."""
        raise NotImplementedError

    @classmethod
    @cache
    def _to_test_case(cls) -> Any:
        return cls._new_test_case()


@dataclass(frozen=True)
class _Enabled:
    """The rules that an example may use."""

    always: Collection[str]
    drawn: Any

    def is_enabled(self, name: str) -> bool:
        return name in self.always or self.drawn.is_enabled(name)


class _StartFirst(list[Any]):
    """The pending ``@initialize`` rules, of which Hypothesis may choose any that it is shown."""

    def __iter__(self) -> Iterator[Any]:
        pending = self.copy()
        return iter([rule for rule in pending if rule.function.__name__ == "start"] or pending)
