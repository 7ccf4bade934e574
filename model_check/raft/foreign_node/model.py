"""Another Raft as a model: each step restores a node, gives it one event, and saves it again."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import redirect_stdout
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from model_check.core.errors import ModelError
from model_check.model import AnyFact, Look, Model, Omission, Property, Witness
from model_check.raft.foreign_node import states
from model_check.raft.foreign_node.host import (
    HEARTBEAT,
    PROPOSE,
    RESTART,
    TIMEOUT,
    Effects,
    Event,
    Host,
    Message,
    Read,
)
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.rules import CommandCommitted, Step, properties_of, step_of
from model_check.raft.foreign_node.saving import Saved, Saver, place_of_difference
from model_check.raft.foreign_node.states import NodeState, id_of, names_of, state_in
from model_check.raft.model import diagram_style
from spec.log import last_index
from spec.properties.history_variables import Committed, Elected, leads_on

REPETITIONS = 40
"""If so many equal events in a row each change a node, it counts as having endless states."""
READS = 1
"""How many reads may change each node."""


class _Result(NamedTuple):
    effects: Effects
    saved: Saved


class NodeModel(Model[NodeState, Message | Read, Event, Any]):
    """Nodes that may differ by their names, so that no symmetry is used."""

    def __init__(
        self, start: Start, servers: int, terms: int, log_length: int, *, is_finite: bool = True
    ) -> None:
        """``is_finite`` refuses a node whose states have no end within these bounds."""
        self.start, self.terms, self.log_length = start, terms, log_length
        self._is_finite, self._saver = is_finite, Saver()
        self._saver.keep_constants_of(start)
        self._hosts = {id_of(n): Host(start, n, servers, self._saver) for n in names_of(servers)}
        self.processes, self.name = tuple(self._hosts), self._hosts[id_of(1)].title
        self._first = tuple(map(self._first_state, self._hosts.values()))

    def _first_state(self, host: Host) -> NodeState:
        empty = host.save({"self": None, "disk": host.disk})
        effects, saved = self._run_twice(host, empty, host.install)
        return replace(state_in(effects.line), saved=saved)

    def description(self) -> str:
        return f"{self.name}, {self.bounds()}"

    def bounds(self) -> str:
        terms = f"terms (elections in a row) {self.terms}"
        reads = f", reads at each server {READS}" if self._hosts[id_of(1)].has_reads else ""
        return f"servers {len(self.processes)}, {terms}, entries in a log {self.log_length}{reads}"

    # --- Steps ----------------------------------------------------------------------------------

    def initial_states(self) -> list[tuple[NodeState, ...]]:
        return [self._first]

    def actions(self, process: int, state: NodeState) -> list[Event]:
        may_write = state.is_leader and state.next_index <= self.log_length
        more = *self._hosts[id_of(process)].extra_actions, *sorted(state.to_itself, key=str)
        return [TIMEOUT, HEARTBEAT, *may_write * [PROPOSE], RESTART, *more]

    def act(self, process: int, state: NodeState, action: Event) -> list[Step]:
        """Return the whole call, and then each crash within it; or nothing beyond the bounds."""
        if isinstance(action, Read) and state.reads >= READS:
            return []
        host = self._hosts[id_of(process)]
        call = partial(host.call, state, action)
        whole = self._run_twice(host, state.saved, partial(call, may_crash=True))
        if self._exceeds_bounds(state, state_in(whole.effects.line)):
            return []
        is_hidden = whole.saved != state.saved and whole.effects.line == state.line
        if self._is_finite and is_hidden and action != PROPOSE and not isinstance(action, Read):
            self._reject_endless_changes(host, whole, call)
        crashes = (partial(host.crash, point) for point in whole.effects.crash_points)
        results = whole, *(self._run_twice(host, state.saved, crash) for crash in crashes)
        return [self._step(process, state, action, result) for result in results]

    def deliver(
        self, process: int, state: NodeState, source: int, message: Message | Read
    ) -> list[Step]:
        return self.act(process, state, message)

    def _step(self, process: int, state: NodeState, event: Event, result: _Result) -> Step:
        step = step_of(state, event, result.effects)
        sends = [*step.sends]
        if self._hosts[id_of(process)].has_reads and Committed in map(type, step.facts):
            # A step sees only one node. So a read is a message, from a client of the committer.
            sends += [(target, Read(step.state.commit)) for target in self.processes]
        after = replace(
            step.state,
            reads=state.reads + (isinstance(event, Read) and result.saved != state.saved),
            to_itself=state.to_itself | {message for to, message in sends if to == process},
            saved=result.saved,
        )
        return replace(step, state=after, sends=tuple(s for s in sends if s[0] != process))

    def _exceeds_bounds(self, before: NodeState, after: NodeState) -> bool:
        is_too_long = last_index(after.log) > max(self.log_length, last_index(before.log))
        is_too_late = after.term > self._first[0].term + self.terms
        return is_too_late or (is_too_long and leads_on(before.server, after.server))

    def _run(self, host: Host, saved: Saved, call: Callable[[], Effects]) -> _Result:
        host.node, host.disk = host.restore(saved).values()
        with redirect_stdout(None):  # a node's prints would be those of all runs at once
            effects = call()
        return _Result(effects, host.save({"self": host.node, "disk": host.disk}))

    # --- What a node must not do ----------------------------------------------------------------

    def _run_twice(self, host: Host, saved: Saved, call: Callable[[], Effects]) -> _Result:
        result = self._run(host, saved, call)
        if name := self._saver.changed_constant():
            raise ModelError(f"all nodes share {name}, and one changes it: create it in __init__")
        if (again := self._run(host, saved, call)) != result:
            one, other = (
                (each.saved, *[m.saved for _, m in each.effects.sent]) for each in (result, again)
            )
            place = place_of_difference(one, other).lstrip(".")
            if result.saved == again.saved:
                place = f"message.{place}".rstrip(".") if one != other else "state()"
            raise ModelError(
                f"{place} of {host.title} is not deterministic: equal calls give it different "
                "values; leave clocks, random numbers and global counters to the code around it"
            )
        return result

    def _reject_endless_changes(
        self, host: Host, result: _Result, call: Callable[[], Effects]
    ) -> None:
        seen = [result.saved]
        for _ in range(REPETITIONS):
            try:
                again = self._run(host, seen[-1], call)
            except Exception:  # the search gets there by itself
                return
            if again.effects.line != result.effects.line or again.saved in seen:
                return
            seen.append(again.saved)
        place = place_of_difference(*seen[-2:]).lstrip(".")
        raise ModelError(
            f"{place} of {self.name} changes at each repetition of an event, so no search can end: "
            "bound it, or leave it out in __getstate__; simulate and raft_machine take it as it is"
        )

    # --- Properties -----------------------------------------------------------------------------

    def properties(self) -> Sequence[Property]:
        return properties_of(self._hosts[id_of(1)], len(self.processes))

    def witnesses(self) -> Sequence[Witness]:
        """Return the question, as far as the bounds allow it: a command, and a later leader."""
        command = AnyFact(CommandCommitted)
        question = [
            ("a committed command", (command,), lambda _: True),
            ("a leader after that", (command, AnyFact(Elected)), lambda c, e: e.term > c.term),
        ]
        return [
            Witness(name=name, over=over, predicate=predicate, expected=False)
            for name, over, predicate in question[: self.terms if self.log_length else 0]
        ]

    def left_unchecked(self) -> Sequence[Omission]:
        return getattr(self.start, "_omissions", ())

    def _may_stay_idle(self, name: str) -> bool:
        """Require that something is committed and read, or without room, somebody is elected."""
        if self.log_length:
            return name not in ("state_machine_safety", "reads_are_fresh")
        return name != "leader_has_majority"

    # --- Texts ----------------------------------------------------------------------------------

    def name_of(self, process: int) -> str:
        return f"S{process}"

    def kind_of_message(self, message: Message | Read) -> str:
        return f"deliver {message.kind}"

    def weight(self, action: Event) -> float:
        return {HEARTBEAT: 4, PROPOSE: 4, RESTART: 0.5}.get(str(action), 1)

    def is_crash(self, action: Event) -> bool:
        return action == RESTART

    def look(self, process: int, state: NodeState) -> Look:
        return diagram_style.look(state.server)

    def changes(self, before: NodeState, after: NodeState) -> Sequence[str]:
        return states.changes(before, after)

    def parts(self, value: object) -> Sequence[str]:
        return ("role", "term", "vote", "log", "commit") if isinstance(value, NodeState) else ()

    def show(self, value: object) -> str:
        return str(value) if isinstance(value, Message | Read) else states.show(value)
