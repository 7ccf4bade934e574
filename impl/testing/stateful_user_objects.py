"""Build a Hypothesis state machine from the commands of a user's object."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import fields, is_dataclass
from functools import cache, cached_property
from types import UnionType
from typing import Any, ClassVar, TypeVar, Union, get_args, get_origin, get_type_hints

from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from impl.embedding.commands import Command
from impl.embedding.result_encoding import NOTE
from impl.embedding.schema import Schema
from impl.testing.object_simulation import Simulation

S = TypeVar("S")

SMALL: dict[object, st.SearchStrategy[Any]] = {
    int: st.integers(-1, 5),
    float: st.sampled_from([0.0, 0.1, 1.0, 2.5, -1.0]),
    str: st.sampled_from(["a", "b", "c"]),
    bytes: st.sampled_from([b"", b"a", b"b"]),
}
"""Few values, so that commands often refer to the same things."""
MEMBERS = st.integers(1, 3)


class ObjectStateMachine(RuleBasedStateMachine):
    """Three simulated members, of which one at a time crashes or is partitioned off."""

    kind: ClassVar[type]

    def __init__(self) -> None:
        super().__init__()
        self._stack = ExitStack()
        self._crashes_after_ms: int | None = None

    @cached_property
    def simulation(self) -> Simulation[Any]:
        """The cluster, which starts when a rule first needs it."""
        return self._stack.enter_context(Simulation(self.kind))

    def teardown(self) -> None:
        self._stack.close()

    @property
    def state(self) -> Any:
        """A copy of the replicated object that reflects every call made so far."""
        return self.simulation.read(lambda state: state)

    def _recover(self) -> None:
        self.simulation.heal()
        for member in 1, 2, 3:
            self.simulation.start(member)

    @rule(member=MEMBERS, how=st.sampled_from(["crash", "partition"]))
    def inject_fault(self, member: int, how: str) -> None:
        self._recover()
        getattr(self.simulation, how)(member)

    @rule(after_ms=st.integers(0, 10))
    def crash_leader_in_next_call(self, after_ms: int) -> None:
        self._crashes_after_ms = after_ms

    @rule(seconds=st.sampled_from([0.1, 1, 5]))
    def let_time_pass(self, seconds: float) -> None:
        self.simulation.wait(seconds)

    def call(self, method: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        """Call a command, during a crash of the leader if one is due."""
        simulation, after_ms = self.simulation, self._crashes_after_ms
        if after_ms is None:
            return simulation.call(method, *args, **named)
        self._crashes_after_ms = None
        self._recover()
        leader = simulation.leader
        task = simulation.spawn(leader % 3 + 1, lambda own: own.call(method, *args, **named))
        simulation.wait(after_ms / 1000)
        simulation.crash(leader)
        return simulation.result(task)


def state_machine(
    kind: type[S],
    *,
    arguments: Mapping[str, st.SearchStrategy[Any]] | None = None,
    check: Callable[[S], object] | None = None,
    raises: type[Exception] | tuple[type[Exception], ...] = Exception,
) -> type[ObjectStateMachine]:
    """Return a state machine with one rule for each command of ``kind``; run its ``TestCase``.

    ``arguments`` has strategies by ``"parameter"`` or ``"command.parameter"``. ``check`` gets the
    object after every step, and asserts its invariants. Commands may raise ``raises``.
    """
    commands, given = Schema(kind).commands, dict(arguments or {})
    known = {n for c in commands.values() for p in c.parameters for n in (p, f"{c.name}.{p}")}
    if unknown := sorted(given.keys() - known):
        raise ValueError(f"no command of {kind.__name__} has the parameter {unknown[0]!r}")
    members: dict[str, Any] = {"kind": kind}
    for name, command in commands.items():
        title = f"call_{name}" if hasattr(ObjectStateMachine, name) else name
        members[title] = _rule(getattr(kind, name), command, title, given, raises)
    if check is not None:

        def check_object(self: ObjectStateMachine) -> None:
            if check(state := self.state) is False:
                raise AssertionError(f"the invariant given as check returned False for {state!r}")

        members["check_object"] = invariant()(check_object)
    machine: Any = type(f"{kind.__name__}Machine", (ObjectStateMachine,), members)
    machine.TestCase.settings = settings(
        max_examples=25,
        stateful_step_count=20,
        deadline=None,
        suppress_health_check=list(HealthCheck),
        report_multiple_bugs=False,
        phases=[phase for phase in Phase if phase is not Phase.explain],  # it traces every line
    )
    return machine  # type: ignore[no-any-return]


def _rule(
    method: Callable[..., Any],
    command: Command,
    title: str,
    given: dict[str, st.SearchStrategy[Any]],
    raises: type[Exception] | tuple[type[Exception], ...],
) -> Any:
    strategies = {
        name: given.get(f"{command.name}.{name}", given.get(name, _strategy(hint)))
        for name, hint in command.parameters.items()
    }

    def run(self: ObjectStateMachine, args: tuple[Any, ...]) -> None:
        positional = command.positional
        named = dict(list(zip(strategies, args, strict=True))[positional:])
        try:
            self.call(method, *args[:positional], **named)
        except Exception as error:
            is_of_command = any(NOTE in note for note in getattr(error, "__notes__", ()))
            if not (is_of_command and isinstance(error, raises)):
                raise

    run.__name__ = title
    return rule(args=st.tuples(*strategies.values()))(run)


def _deferred(hint: Any) -> st.SearchStrategy[Any]:
    return st.deferred(lambda: _strategy(hint))  # a dataclass may contain itself


@cache
def _strategy(hint: Any) -> st.SearchStrategy[Any]:
    origin, inner = get_origin(hint), get_args(hint)
    if hint in SMALL or hint is Any:
        return SMALL.get(hint, SMALL[int] | SMALL[str])
    if hint in (list, dict):
        return _strategy(list[Any] if hint is list else dict[str, Any])
    if origin in (Union, UnionType):
        return st.one_of(*map(_strategy, inner))
    if origin is list and inner:
        return st.lists(_strategy(inner[0]), max_size=3)
    if origin is dict and inner:
        return st.dictionaries(_strategy(inner[0]), _strategy(inner[1]), max_size=3)
    if origin is tuple and ... not in inner:
        return st.tuples(*map(_strategy, inner))
    if isinstance(hint, type) and is_dataclass(hint):
        hints = get_type_hints(hint)
        names = [field.name for field in fields(hint) if field.init]
        return st.builds(hint, **{n: _deferred(hints[n]) for n in names})
    return st.from_type(hint)
