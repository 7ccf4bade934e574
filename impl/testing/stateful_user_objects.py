"""Build a Hypothesis state machine from the commands of a user's object."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from copy import deepcopy
from dataclasses import dataclass, fields
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import cache, cached_property, partial, wraps
from types import NoneType
from typing import Any, ClassVar, Generic, TypeVar
from uuid import UUID

from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.errors import FailedHealthCheck
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from impl.embedding.codec.base import Codec, Refused
from impl.embedding.codec.containers import Array, Dictionary, FixedKeys, Row
from impl.embedding.codec.records import Record
from impl.embedding.codec.scalars import Choice
from impl.embedding.codec.unions import Anything, OneOf
from impl.embedding.commands import Command
from impl.embedding.result_encoding import NOTE
from impl.embedding.schema import Schema
from impl.errors import Unavailable
from impl.testing.object_simulation import Simulation

S = TypeVar("S")
Strategy = st.SearchStrategy[Any]
Raises = type[Exception] | tuple[type[Exception], ...]

POOLS: dict[type, list[Any]] = {
    NoneType: [None],
    bool: [False, True],
    int: [1, 2, 3, 5, 0, -1],
    float: [1.0, 0.1, 2.5, 0.0, -1.0],
    str: ["a", "b", "c"],
    bytes: [b"a", b"b", b""],
    bytearray: [bytearray(b"a"), bytearray()],
    Decimal: [Decimal(text) for text in ("1", "0.10", "2.50", "0", "-1")],
    UUID: [UUID(int=number) for number in (1, 2, 3)],
    date: [date(2020, 1, 1), date(2030, 1, 1), date(2030, 1, 2)],
    time: [time(0), time(9, 30), time(23, 59)],
    datetime: [datetime(2020, 1, 1), datetime(2030, 1, 1), datetime(2030, 1, 1, 12)],
    timedelta: [timedelta(seconds=1), timedelta(days=1), timedelta(0), timedelta(seconds=-1)],
}
"""Few values, so that commands often refer to the same things."""
AGES = 0, None, 1, None, 2, None, 4, 9
"""Which earlier value of its type an argument is, from the latest back; ``None`` for a new one."""
MEMBERS = 1, 2, 3
EXAMPLES = 25
MOST_EXAMPLES = 100
"""``TestCase`` doubles its examples up to this many while some command has not succeeded."""


@dataclass
class _Coverage:
    """Which commands have not succeeded in any example of a run."""

    untested: dict[str, str]
    """By the name of the command, with what became of its last call."""
    examples: int = 0
    is_checked_in_teardown: bool = True
    """A bare ``run_state_machine_as_test`` gives no other chance to check at its end."""

    def check(self) -> None:
        if self.untested:
            listed = ", ".join(f"{name} ({why})" for name, why in self.untested.items())
            raise FailedHealthCheck(
                f"these commands never succeeded in {self.examples} examples: {listed}; pass "
                "strategies as arguments=, or add a rule that calls them"
            )


class ObjectStateMachine(RuleBasedStateMachine, Generic[S]):
    """Three simulated members, of which one at a time crashes or is partitioned off.

    A subclass takes the arguments of ``state_machine`` as keywords:
    ``class Machine(ObjectStateMachine[Shop], kind=Shop, raises=OutOfStock)``.
    """

    kind: ClassVar[type]
    _command_names: ClassVar[tuple[str, ...]] = ()
    _coverage: ClassVar[_Coverage] = _Coverage({})

    def __init_subclass__(
        cls,
        kind: type[S] | None = None,
        arguments: Mapping[str, Strategy] | None = None,
        check: Callable[[S], object] | None = None,
        raises: Raises = Exception,
        upgrade: type | None = None,
    ) -> None:
        super().__init_subclass__()
        if kind is not None:
            cls.kind = kind
            _add_command_rules(cls, [kind, upgrade] if upgrade else [kind], arguments or {}, raises)
        if upgrade is not None:
            _add(cls, _deploy_rule(upgrade))
        if check is not None:
            _add(cls, _invariant(check))
        cls._reset_coverage()
        _configure_test_case(cls)

    @classmethod
    def _reset_coverage(cls) -> _Coverage:
        cls._coverage = _Coverage(dict.fromkeys(cls._command_names, "never called"))
        return cls._coverage

    def __init__(self) -> None:
        super().__init__()
        self._stack = ExitStack()
        self._crashes_after_ms: int | None = None
        self._upgraded = 0
        """The members up to this number run the second version."""
        self._seen: dict[object, list[Any]] = {}
        """The parts of the arguments and results of successful calls, by their type."""

    @cached_property
    def simulation(self) -> Simulation[S]:
        """The cluster, which starts when a rule first needs it."""
        return self._stack.enter_context(Simulation(self.kind))

    def teardown(self) -> None:
        """Stop the cluster; after the last example, fail if a command has never succeeded."""
        self._stack.close()
        coverage, error = self._coverage, sys.exception()
        if error is None:
            coverage.examples += 1
        elif not type(error).__module__.startswith("hypothesis"):
            coverage.is_checked_in_teardown = False  # it would hide this failure
        is_last = coverage.examples >= settings().max_examples >= EXAMPLES
        if is_last and coverage.is_checked_in_teardown:
            coverage.check()

    @property
    def state(self) -> S:
        """A copy of the replicated object that reflects every call made so far."""
        return self.simulation.read(lambda state: state)

    def _recover(self) -> None:
        self.simulation.heal()
        for member in MEMBERS:
            self.simulation.start(member)

    @rule(member=st.sampled_from(MEMBERS), how=st.sampled_from(["crash", "partition"]))
    def inject_fault(self, member: int, how: str) -> None:
        """End the previous fault, and then crash a member or partition it off."""
        self._recover()
        getattr(self.simulation, how)(member)

    @rule(after_ms=st.integers(0, 10))
    def crash_leader_in_next_call(self, after_ms: int) -> None:
        """Have the leader crash this long after the next call has begun."""
        self._crashes_after_ms = after_ms

    @rule(seconds=st.sampled_from([0.1, 1, 5]))
    def let_time_pass(self, seconds: float) -> None:
        """Advance the simulated time."""
        self.simulation.wait(seconds)

    def call(self, method: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        """Call a command, during a crash of the leader if one is due."""
        untested = self._coverage.untested
        try:
            result = self._call(method, args, named)
        except Exception as error:
            if method.__name__ in untested:
                untested[method.__name__] = f"last raised {error!r}"
            raise
        untested.pop(method.__name__, None)
        return result

    def _call(self, method: Callable[..., Any], args: tuple[Any, ...], named: Any) -> Any:
        simulation = self.simulation
        after_ms, self._crashes_after_ms = self._crashes_after_ms, None
        if after_ms is not None or not simulation.members_with(method):
            self._recover()
        if after_ms is not None:
            leader = simulation.leader
            if followers := [m for m in simulation.members_with(method) if m != leader]:
                task = simulation.spawn(followers[0], lambda own: own.call(method, *args, **named))
                simulation.wait(after_ms / 1000)
                simulation.crash(leader)
                return simulation.result(task)
        return simulation.call(method, *args, **named)

    def _remember(self, codec: Codec, value: Any) -> None:
        if isinstance(codec, OneOf):
            codec, _ = codec.choose(value)
        self._seen.setdefault(codec.hint, []).append(value)
        for key, part in codec.parts(value):
            self._remember(codec.children()[key], part)


Machine = ObjectStateMachine[Any]


def state_machine(
    kind: type[S],
    *,
    arguments: Mapping[str, Strategy] | None = None,
    check: Callable[[S], object] | None = None,
    raises: Raises = Exception,
    upgrade: type | None = None,
) -> type[ObjectStateMachine[S]]:
    """Return a state machine with one rule for each command of ``kind``; run its ``TestCase``.

    ``arguments`` has strategies by ``"parameter"`` or ``"command.parameter"``. ``check`` gets the
    object after every step, and asserts its invariants. Commands may raise ``raises``, but each has
    to succeed at least once. ``upgrade`` is a second version of the class, to run beside the first.
    """
    options = {"arguments": arguments, "check": check, "raises": raises, "upgrade": upgrade}
    return type(f"{kind.__name__}Machine", (ObjectStateMachine,), {}, kind=kind, **options)


def _configure_test_case(machine: type[Machine]) -> None:
    """Give ``TestCase`` its settings, and make it fail if a command never succeeds."""
    case: Any = machine.TestCase
    run_once = case.runTest

    def run_until_covered(self: Any) -> None:
        coverage = machine._reset_coverage()
        coverage.is_checked_in_teardown = False
        run_once(self)
        while coverage.untested and self.settings.max_examples < MOST_EXAMPLES:
            self.settings = settings(self.settings, max_examples=2 * self.settings.max_examples)
            run_once(self)
        coverage.check()

    case.runTest = wraps(run_once)(run_until_covered)
    case.settings = settings(
        max_examples=EXAMPLES,
        stateful_step_count=20,
        deadline=None,
        suppress_health_check=list(HealthCheck),
        report_multiple_bugs=False,
        phases=[phase for phase in Phase if phase is not Phase.explain],  # it traces every line
    )


# --- Rules --------------------------------------------------------------------------------------


def _add(machine: type[Machine], method: Any) -> None:
    setattr(machine, method.__name__, method)


def _invariant(check: Callable[[Any], object]) -> Any:
    @invariant()
    def check_object(self: Machine) -> None:
        if check(state := self.state) is False:
            raise AssertionError(f"the invariant given as check returned False for {state!r}")

    return check_object


def _deploy_rule(upgrade: type) -> Any:
    @precondition(lambda self: self._upgraded < len(MEMBERS))
    @rule(upgraded=st.sampled_from([*MEMBERS, 0]))
    def deploy_versions(self: Machine, upgraded: int) -> None:
        """Upgrade members, or roll them back, which is possible until all are upgraded."""
        self._recover()
        for member in MEMBERS:
            if (member <= upgraded) != (member <= self._upgraded):
                self.simulation.stop(member)
                self.simulation.start(member, upgrade if member <= upgraded else self.kind)
                self.simulation.run(member, lambda own: own.read(lambda _: None))
                self.simulation.wait(2)  # for its announcement and a checksum
        self._upgraded = upgraded

    return deploy_versions


def _add_command_rules(
    machine: type[Machine], versions: list[type], given: Mapping[str, Strategy], raises: Raises
) -> None:
    commands = [(n, c) for n, kind in enumerate(versions) for c in Schema(kind).commands.values()]
    known = {name for _, c in commands for p in c.parameters for name in (p, f"{c.name}.{p}")}
    if unknown := sorted(given.keys() - known):
        raise ValueError(f"no command of {versions[0].__name__} has the parameter {unknown[0]!r}")
    machine._command_names = tuple(command.function.__name__ for _, command in commands)
    for version, command in commands:
        name = f"{command.name}_upgraded" if version else command.name
        run = _caller_of(getattr(versions[version], command.name), command, raises)
        run.__name__ = f"call_{name}" if hasattr(machine, name) else name
        strategies = [
            given.get(f"{command.name}.{parameter}", given.get(parameter, _strategy(codec)))
            for parameter, codec in zip(command.parameters, command.arguments.items, strict=True)
        ]
        is_running = _runs_second_version if version else _runs_first_version
        _add(machine, precondition(is_running)(rule(args=st.tuples(*strategies))(run)))


def _runs_first_version(machine: Machine) -> bool:
    return machine._upgraded < len(MEMBERS)


def _runs_second_version(machine: Machine) -> bool:
    return machine._upgraded > 0


def _caller_of(method: Callable[..., Any], command: Command, raises: Raises) -> Any:
    def run(self: Machine, args: tuple[Any, ...]) -> None:
        positional = command.positional
        named = dict(list(zip(command.parameters, args, strict=True))[positional:])
        try:
            result = self.call(method, *args[:positional], **named)
        except Exception as error:
            if any(NOTE in note for note in getattr(error, "__notes__", ())):
                is_expected = isinstance(error, raises)
            else:  # a call that uses something new is refused while the versions are mixed
                is_expected = isinstance(error, Unavailable) and 0 < self._upgraded < len(MEMBERS)
            if not is_expected:
                raise
        else:
            for codec, value in zip(command.arguments.items, args, strict=True):
                self._remember(codec, value)
            with suppress(Refused):  # it may be of the other version
                command.result.encode(result)
                self._remember(command.result, result)

    return run


# --- Arguments ----------------------------------------------------------------------------------


@cache
def _strategy(codec: Codec) -> Strategy:
    """Return a strategy for small values of a type, and for those that earlier calls have had."""
    fresh = st.deferred(lambda: _fresh(codec))  # a dataclass may contain itself

    @st.composite
    def values(draw: st.DrawFn) -> Any:
        seen = draw(st.runner())._seen.get(codec.hint)
        age, value = draw(st.sampled_from(AGES)), draw(fresh)
        return seen[-1 - age % len(seen)] if seen and age is not None else value

    return values()


def _fresh(codec: Codec) -> Strategy:
    inner = {key: _strategy(child) for key, child in codec.children().items()}
    match codec:
        case Anything():
            return st.sampled_from(POOLS[int] + POOLS[str])
        case OneOf():
            return st.one_of(*(inner[name] for name in sorted(inner, key="None".__ne__)))
        case Choice():
            return st.sampled_from(codec.values)
        case Array():
            return st.lists(inner["item"], max_size=3).map(codec.classes[0])
        case Dictionary():
            return st.dictionaries(inner["key"], inner["item"], max_size=3)
        case Row():
            return st.tuples(*inner.values()).map(getattr(codec.classes[0], "_make", tuple))
        case FixedKeys():
            required = {key: inner.pop(key) for key in codec.required}
            return st.fixed_dictionaries(required, optional=inner)
        case Record():
            given = {f.name: inner[f.name] for f in fields(codec.classes[0]) if f.init}
            built = st.fixed_dictionaries(given).map(partial(_construct, codec.classes[0]))
            return built.filter(lambda value: value is not None)
    return st.sampled_from(POOLS[codec.hint]) if codec.hint in POOLS else st.from_type(codec.hint)


def _construct(kind: type, values: dict[str, Any]) -> object:
    """Return an instance of a dataclass, or ``None`` if its own validation rejects the values."""
    try:
        return kind(**deepcopy(values))
    except ValueError:
        return None
