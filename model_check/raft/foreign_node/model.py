"""Another Raft as a model: each step restores a node, calls one method, and saves it again."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import redirect_stdout
from functools import cache
from operator import attrgetter
from typing import Any, NamedTuple

from model_check.core.errors import ModelError, first_line
from model_check.core.properties import on_views
from model_check.core.values import kind_of
from model_check.model import AllWhere, AnyFact, AnyState, AnyStep, Look, Model, Outcome, Property
from model_check.raft.foreign_node.host import Host, as_drawn, id_of, names_of, server_in
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.saving import (
    Saved,
    Saver,
    Unsavable,
    place_of_difference,
    text_of,
)
from model_check.raft.model import diagram_style
from model_check.raft.model.value_formatting import show_in_raft
from model_check.raft.trace_checking import elections
from model_check.raft.trace_checking.comparisons import Candidacy, Vote, Voters
from model_check.raft.trace_checking.rules import verdicts_on_step
from model_check.raft.trace_checking.verdict import NODE_RULES, PROPERTIES
from spec.log import last_index
from spec.properties.history_variables import Applied, Committed, Elected, facts, leads_on
from spec.state import Leader, Server

TIMEOUT, HEARTBEAT, PROPOSE, RESTART = "election timeout", "heartbeat", "propose", "crash, restart"
REPETITIONS = 40
"""If so many equal events in a row each change a node, it counts as having endless states."""
LEAVE_OUT = "move it to the code around the node, or leave it out in __getstate__"


class Message:
    """A saved message. The model makes one object of equal ones, so they are quick to compare."""

    def __init__(self, saved: Saved, kind: str) -> None:
        self.saved, self.kind = saved, kind

    def __eq__(self, other: object) -> bool:
        return self is other

    __hash__ = object.__hash__

    def __str__(self) -> str:
        return text_of(self.saved)


class NodeState:
    """A saved node with its disk, and what it reports. Equal ones are one object, too."""

    def __init__(self, server: Server, saved: Saved, proposed: int) -> None:
        self.server, self.saved = server, saved
        self.role, self.term = type(server.role).__name__.lower(), server.current_term
        self.vote, self.log, self.commit = server.voted_for, server.log, server.commit_index
        self.proposed = proposed
        """The index of the latest command, if this leader has yet to append it; otherwise 0."""

    def __eq__(self, other: object) -> bool:
        return self is other

    __hash__ = object.__hash__

    def __str__(self) -> str:
        return (
            f"S{self.server.server_id}: {self.role}, term {self.term}, vote {self.vote}, "
            f"log {show_in_raft(self.log)}, commit {self.commit}"
        )


class _Result(NamedTuple):
    saved: Saved
    sent: tuple[tuple[str, Message], ...]
    line: str


Step = Outcome[NodeState, Message, Any]


class NodeModel(Model[NodeState, Message, str, Any]):
    """Nodes that may differ by their names, so that no symmetry is used."""

    def __init__(
        self, start: Start, servers: int, terms: int, log_length: int, *, is_finite: bool = True
    ) -> None:
        """``is_finite`` refuses a node whose states have no end within these bounds."""
        self.name = getattr(start, "__name__", "node")
        self.processes = tuple(range(1, servers + 1))
        self.start, self.terms, self.log_length, self._is_finite = (
            start,
            terms,
            log_length,
            is_finite,
        )
        self._saver = Saver()
        self._saver.keep_constants_of(start)
        self._messages, self._states = dict[Saved, Message](), dict[object, NodeState]()
        self._hosts = {id_of(n): Host(start, n, servers, self._message) for n in names_of(servers)}
        self._first: dict[int, _Result] = {}
        for process, host in self._hosts.items():
            self._saver.keep("send", host.send)
            with redirect_stdout(None):
                host.install()
            self._first[process] = self._run_twice(host, None, Host.restart)
        self._has_votes = '"vote":' in self._first[1].line

    def description(self) -> str:
        return f"{self.name}, {self.bounds()}"

    def bounds(self) -> str:
        terms = f"terms (elections in a row) {self.terms}"
        return f"servers {len(self.processes)}, {terms}, entries in a log {self.log_length}"

    # --- Steps ----------------------------------------------------------------------------------

    def initial_states(self) -> list[tuple[NodeState, ...]]:
        return [tuple(self._state(result, 0) for result in self._first.values())]

    def actions(self, process: int, state: NodeState) -> list[str]:
        has_room = max(last_index(state.log), state.proposed) < self.log_length
        may_write = has_room and isinstance(state.server.role, Leader)
        return [TIMEOUT, HEARTBEAT, *may_write * [PROPOSE], RESTART]

    def act(self, process: int, state: NodeState, action: str) -> list[Step]:
        if action == PROPOSE:
            index = max(last_index(state.log), state.proposed) + 1
            command = f"{state.term}.{index}"
            return self._step(process, state, lambda host: host.node.propose(command), index)
        calls: dict[str, Callable[[Host], object]] = {
            TIMEOUT: lambda host: host.node.election_timeout(),
            HEARTBEAT: lambda host: host.node.heartbeat(),
            RESTART: Host.restart,
        }
        return self._step(process, state, calls[action])

    def deliver(self, process: int, state: NodeState, source: int, message: Message) -> list[Step]:
        def receive(host: Host) -> None:
            host.node.receive(f"S{source}", self._restore(message.saved))

        return self._step(process, state, receive)

    def _step(
        self, process: int, state: NodeState, call: Callable[[Host], object], proposed: int = 0
    ) -> list[Step]:
        """Return the outcome of a call, unless it exceeds a bound."""
        host = self._hosts[id_of(process)]
        result = self._run_twice(host, state.saved, call)
        before, after = state.server, server_in(result.line)
        end, stays_leader = last_index(after.log), leads_on(before, after)
        is_too_long = stays_leader and end > max(self.log_length, last_index(before.log))
        if after.current_term > self.terms or is_too_long:
            return []
        if self._is_finite and not proposed and after == before and result.saved != state.saved:
            self._reject_endless_changes(host, result, call)
        proposed = max(proposed, state.proposed)
        state = self._state(result, proposed if stays_leader and proposed > end else 0)
        sends = tuple((id_of(to), message) for to, message in result.sent)
        recorded = *facts(before, after, ()), *_ballots(host.name, before, after)
        return [Outcome(state=state, sends=sends, facts=recorded, step=(before, after))]

    def _state(self, result: _Result, proposed: int) -> NodeState:
        state = NodeState(server_in(result.line), result.saved, proposed)
        return self._states.setdefault((result.saved, result.line, proposed), state)

    def _message(self, message: Any) -> Message:
        saved = self._save(message, "message")
        return self._messages.setdefault(saved, Message(saved, kind_of(message)))

    def _run(self, host: Host, saved: Saved, call: Callable[[Host], object]) -> _Result:
        host.sent.clear()
        if saved is None:
            host.disk = {}
        else:
            host.node, host.disk = self._restore(saved).values()
        with redirect_stdout(None):  # a node's prints would be those of all runs at once
            call(host)
            for to, message in host.sent:  # the list grows meanwhile
                if to == host.name:
                    host.node.receive(to, self._restore(message.saved))
            line = host.line()
        sent = tuple(each for each in host.sent if each[0] != host.name)
        return _Result(self._save({"self": host.node, "disk": host.disk}), sent, line)

    # --- What a node must not do ----------------------------------------------------------------

    def _save(self, value: object, name: str = "") -> Saved:
        try:
            return self._saver.save(value)
        except Unsavable as error:
            place = f"{name}{error.place}".lstrip(".")
            raise ModelError(
                f"{place} of {self.name} cannot be saved ({error}): {LEAVE_OUT}"
            ) from None

    def _restore(self, saved: Saved) -> Any:
        try:
            return self._saver.restore(saved)
        except Exception as error:  # it is no fault of the node's Raft
            raise ModelError(f"{self.name} cannot be restored: {first_line(error)}") from None

    def _run_twice(self, host: Host, saved: Saved, call: Callable[[Host], object]) -> _Result:
        result = self._run(host, saved, call)
        if name := self._saver.changed_constant():
            raise ModelError(f"all nodes share {name}, and one changes it: create it in __init__")
        if (again := self._run(host, saved, call)) != result:
            one, other = (
                (each.saved, *[m.saved for _, m in each.sent]) for each in (result, again)
            )
            place = place_of_difference(one, other).lstrip(".")
            if result.saved == again.saved:
                place = f"message.{place}".rstrip(".") if result.sent != again.sent else "state()"
            raise ModelError(
                f"{place} of {self.name} is not deterministic: equal calls give it different "
                "values; leave clocks, random numbers and global counters to the code around it"
            )
        return result

    def _reject_endless_changes(
        self, host: Host, result: _Result, call: Callable[[Host], object]
    ) -> None:
        seen = [result.saved]
        for _ in range(REPETITIONS):
            try:
                again = self._run(host, seen[-1], call)
            except Exception:  # the search gets there by itself
                return
            if again.line != result.line or again.saved in seen:
                return
            seen.append(again.saved)
        place = place_of_difference(*seen[-2:]).lstrip(".")
        raise ModelError(
            f"{place} of {self.name} changes at each repetition of an event, so no search can end: "
            "bound it, or leave it out in __getstate__; simulate and raft_machine take it as it is"
        )

    # --- Properties -----------------------------------------------------------------------------

    def properties(self) -> Sequence[Property]:
        server, log = attrgetter("server"), attrgetter("log")
        found = [
            _property("election_safety", (AnyFact(Elected), AnyFact(Elected))),
            _of_steps("leader_append_only"),
            _property("log_matching", (AnyState(), AnyState()), log, log),
            _property("leader_completeness", (AnyFact(Committed), AnyFact(Elected))),
            _property("state_machine_safety", (AnyFact(Applied), AnyState()), None, server),
            *map(_of_steps, NODE_RULES),
        ]
        if not self._has_votes:
            return found

        def has_majority(leader: NodeState, voters: frozenset[int]) -> bool | None:
            possible = Voters(frozenset(map(self.name_of, voters)), len(self.processes))
            return elections.leader_has_majority(leader.server, possible)

        return [
            *found,
            _property("vote_for_up_to_date_log", (AnyFact(Vote), AnyFact(Candidacy))),
            _property("leader_has_majority", (AnyState(), AllWhere(_may_elect)), rule=has_majority),
        ]

    def _may_stay_idle(self, name: str) -> bool:
        """Require that something is committed, or without room for that, somebody is elected."""
        return name != ("state_machine_safety" if self.log_length else "leader_has_majority")

    # --- Texts ----------------------------------------------------------------------------------

    def name_of(self, process: int) -> str:
        return f"S{process}"

    def kind_of_message(self, message: Message) -> str:
        return f"deliver {message.kind}"

    def weight(self, action: str) -> float:
        return {HEARTBEAT: 4, PROPOSE: 4, RESTART: 0.5}.get(action, 1)

    def is_crash(self, action: str) -> bool:
        return action == RESTART

    def look(self, process: int, state: NodeState) -> Look:
        return diagram_style.look(state.server)

    def changes(self, before: NodeState, after: NodeState) -> Sequence[str]:
        return diagram_style.changes(as_drawn(before.server), as_drawn(after.server), self.show)

    def parts(self, value: object) -> Sequence[str]:
        return ("role", "term", "vote", "log", "commit") if isinstance(value, NodeState) else ()

    def show(self, value: object) -> str:
        return show_in_raft(NodeState(value, None, 0) if isinstance(value, Server) else value)


def _ballots(name: str, before: Server, after: Server) -> Iterator[Vote | Candidacy]:
    if vote := elections.vote_in(name, before, after):
        yield vote
    elif after.current_term > before.current_term and str(after.voted_for) == name:
        yield elections.candidacy_in(name, before, after)


def _may_elect(leader: NodeState, voter: NodeState) -> bool:
    if leader.server.server_id == voter.server.server_id:
        return True
    name = f"S{leader.server.server_id}"
    return elections.may_have_voted({voter.term: [str(voter.vote)]}, leader.term, name)


def _property(name: str, over: Any, *views: Any, rule: Any = None) -> Property:
    prop = PROPERTIES[name]
    predicate = rule or (on_views(prop.predicate, *views) if views else prop.predicate)
    return Property(
        name=name, over=over, predicate=predicate, title=prop.title, sentence=prop.statement
    )


def _of_steps(name: str) -> Property:
    def holds(before: Server, after: Server) -> bool | None:
        return _verdicts(before, after).get(name)

    return _property(name, (AnyStep(),), rule=holds)


_verdicts = cache(verdicts_on_step)
