"""Another Raft as a model: its bounds, the hints that shorten a search, and what must be seen."""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass
from functools import partial
from typing import Any, Self

from model_check.model import AnyFact, Look, Model, Omission, Outcome, Property, Witness
from model_check.raft.foreign_node import texts
from model_check.raft.foreign_node.host import (
    HEARTBEAT,
    PROPOSE,
    RESTART,
    TIMEOUT,
    Answer,
    Effects,
    Event,
    Message,
    Read,
)
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.rules import (
    ActionTaken,
    CommandCommitted,
    Step,
    properties_of,
    step_of,
)
from model_check.raft.foreign_node.saved_nodes import Call, SavedNodes
from model_check.raft.foreign_node.states import NodeState, id_of, state_in
from model_check.raft.model import diagram_style
from spec.log import last_index
from spec.properties.history_variables import Committed, Elected, leads_on

READS = 1
"""How many reads may change each node."""
COMMAND = "a committed command"


@dataclass(frozen=True, slots=True)
class Bounds:
    """What the runs of a search may have."""

    terms: int
    log_length: int
    """A leader takes a command only below this. What it appends at its election is not limited."""
    in_turn: bool = False
    """Whether S1 is the only candidate in the first term, S2 in the second, S1 in the third."""

    def __str__(self) -> str:
        turns = ", candidates S1 and S2 in turn" * self.in_turn
        return f"terms {self.terms}, entries in a log {self.log_length}{turns}"


@dataclass(frozen=True, slots=True)
class Core:
    """What other nodes depend on. The search stores the states with one core together."""

    is_leader: bool
    term: int
    vote: object
    log: object
    disk: object


class NodeModel(Model[NodeState, Message | Read, Event, Any]):
    """Nodes that may differ by their names, so that no symmetry is used."""

    _shortcuts_rest_on_properties = _steps_may_have_own_sets = False

    def __init__(
        self, start: Start, servers: int, terms: int, log_length: int, *, is_finite: bool = True
    ) -> None:
        """``is_finite`` refuses a node whose states have no end within these bounds."""
        self.nodes = SavedNodes(start, servers, is_finite=is_finite)
        self.bounds, self._has_cores = Bounds(terms, log_length), True
        self.host = self.nodes.hosts[id_of(1)]
        self.processes, self.name = tuple(self.nodes.hosts), self.host.title

    def within(self, bounds: Bounds) -> Self:
        """Return the model with other bounds. It runs no step again."""
        (other := copy(self)).bounds = bounds
        return other

    def description(self) -> str:
        return f"{self.name}, {self.size()}, {self.bounds}"

    def size(self) -> str:
        """Name the bounds that all searches of this node have."""
        reads = f", reads at each server {READS}" * self.host.has_reads
        return f"servers {len(self.processes)}{reads}"

    # --- Steps ----------------------------------------------------------------------------------

    def initial_states(self) -> list[tuple[NodeState, ...]]:
        return [self.nodes.first]

    def actions(self, process: int, state: NodeState) -> list[Event]:
        may_write = state.is_leader and state.next_index <= self.bounds.log_length
        more = *self.nodes.hosts[id_of(process)].extra_actions, *sorted(state.to_itself, key=str)
        return [TIMEOUT, HEARTBEAT, *may_write * [PROPOSE], RESTART, *more]

    def act(self, process: int, state: NodeState, action: Event) -> list[Step]:
        """Return the whole call, and then each crash within it; or nothing beyond the bounds."""
        if isinstance(action, Read) and state.reads >= READS:
            return []
        calls = self.nodes.calls(process, state, action)
        if self._exceeds_bounds(process, state, action, calls[0].effects):
            return []
        return [self._step(process, state, action, call) for call in calls]

    def deliver(
        self, process: int, state: NodeState, source: int, message: Message | Read
    ) -> list[Step]:
        return self.act(process, state, message)

    def _step(self, process: int, state: NodeState, event: Event, call: Call) -> Step:
        step = step_of(state, event, call.effects)
        sends = step.sends
        if self.host.has_reads and Committed in map(type, step.facts):
            # A step sees only one node. So a read is a message, from a client of the committer.
            sends = *sends, *((target, Read(step.state.commit)) for target in self.processes)
        to_itself = state.to_itself
        if own := {message for to, message in sends if to == process}:
            to_itself |= own
            sends = tuple(send for send in sends if send[0] != process)
        reads = state.reads + (isinstance(event, Read) and call.saved != state.saved)
        now = step.state
        after = NodeState(now.line, now.parsed, now.proposed, reads, to_itself, call.saved)
        return Outcome(state=after, sends=sends, facts=step.facts, step=step.step)

    def _exceeds_bounds(self, process: int, before: NodeState, event: Event, did: Effects) -> bool:
        bounds, after, first = self.bounds, state_in(did.line), self.nodes.first[0].term
        if after.term > first + bounds.terms:
            return True
        if leads_on(before.server, after.server):
            return last_index(after.log) > max(bounds.log_length, last_index(before.log))
        # With pre-vote, a server canvasses before its term changes.
        canvasses = event in (TIMEOUT, HEARTBEAT) and not before.is_leader and bool(did.sent)
        is_its_turn = (
            process == 1 + (before.term - first) % 2 and before.term < first + bounds.terms
        )
        return bounds.in_turn and canvasses and not is_its_turn

    # --- Hints, which the checker verifies --------------------------------------------------------

    def rank(self, process: int, state: NodeState) -> int:
        return state.term

    def round_of_state(self, process: int, state: NodeState | Core) -> int | None:
        """Put all states into one round, as cores need one. With pre-vote, terms are no rounds."""
        return 0 if self._has_cores else None

    def core_of_state(self, process: int, state: NodeState | Core) -> Any:
        """Keep a node apart from its first read on, or it would get replies from another past."""
        if not self._has_cores:
            return None
        if isinstance(state, Core) or state.reads:
            return state
        disk = self.nodes.disk_of(process, state.saved)
        return Core(state.is_leader, state.term, state.vote, state.log, disk)

    def without_shortcuts(self) -> Self | None:
        """Return the model without cores. It has the witnesses, since cores add behaviours."""
        if not self._has_cores:
            return None
        (plain := copy(self))._has_cores = False
        return plain

    # --- Properties -----------------------------------------------------------------------------

    def properties(self) -> Sequence[Property]:
        return properties_of(self.host, len(self.processes))

    def witnesses(self) -> Sequence[Witness]:
        """Return the question, as far as the bounds allow it."""
        if self._has_cores or not self.bounds.log_length:
            return ()
        command = AnyFact(CommandCommitted)
        found = [Witness(name=COMMAND, over=(command,), predicate=_always)]
        if self.bounds.terms > 1:
            over = command, AnyFact(Elected)
            found.append(Witness(name="a later leader", over=over, predicate=_is_later))
        if self.host.has_reads:
            over_reads = (AnyFact(Answer),)
            found.append(Witness(name="an answered read", over=over_reads, predicate=_always))
        for name in self.host.extra_actions:
            is_it = partial(_is_action, name)
            found.append(Witness(name=f"{name}()", over=(AnyFact(ActionTaken),), predicate=is_it))
        return found

    def left_unchecked(self) -> Sequence[Omission]:
        return getattr(self.nodes.start, "_omissions", ())

    def _users_code(self) -> object:
        return self.nodes.start

    def _may_stay_idle(self, name: str) -> bool:
        """Require that something is committed, or without room, that somebody is elected."""
        return name != ("state_machine_safety" if self.bounds.log_length else "leader_has_majority")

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
        return texts.changes(before, after)

    def parts(self, value: object) -> Sequence[str]:
        return ("role", "term", "vote", "log", "commit") if isinstance(value, NodeState) else ()

    def show(self, value: object) -> str:
        return texts.show(value)


def _always(fact: object) -> bool:
    return True


def _is_later(command: CommandCommitted, election: Elected) -> bool:
    return election.term > command.term


def _is_action(name: str, taken: ActionTaken) -> bool:
    return taken.name == name
