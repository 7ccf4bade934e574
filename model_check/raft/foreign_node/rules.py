"""What is right: the facts that a step records, and the properties that both tools check."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from operator import attrgetter
from typing import Any

from model_check.core.errors import ModelError
from model_check.core.properties import on_views
from model_check.model import AllWhere, AnyFact, AnyState, AnyStep, Outcome, Property
from model_check.raft.foreign_node.host import (
    EVENTS,
    PROPOSE,
    Answer,
    Effects,
    Event,
    Host,
    Message,
    Read,
)
from model_check.raft.foreign_node.states import Machine, NodeState, id_of, state_in
from model_check.raft.trace_checking import elections
from model_check.raft.trace_checking.comparisons import Candidacy, Vote, Voters
from model_check.raft.trace_checking.rules import verdicts_on_step
from model_check.raft.trace_checking.verdict import NODE_RULES, PROPERTIES
from spec._util.fast_replace import replace
from spec.invariants import election_safety
from spec.log import agreement, last_index
from spec.properties.history_variables import Applied, Committed, Elected, contains, facts, leads_on
from spec.state import Log, Server

Step = Outcome[NodeState, Message | Read, Any]


@dataclass(frozen=True, slots=True)
class CommandCommitted:
    """The leader of a term has committed a client's command, and not only entries of its own."""

    term: int


@dataclass(frozen=True, slots=True)
class ActionTaken:
    """One of a node's ``extra_actions`` was called."""

    name: str


def step_of(state: NodeState, event: Event, effects: Effects) -> Step:
    """Return the step in which a node in a state has got an event."""
    reported = state_in(effects.line)
    before, after = state.server, reported.server
    found: list[Any] = [*facts(before, after, ()), *effects.answers]
    commits = [fact for fact in found if type(fact) is Committed]
    if commits and commits[-1].entry.term == 0:
        raise ModelError("a leader commits only an entry of term 0: leave a dummy out of state()")
    if not effects.has_crashed:  # half a write may look like a vote
        found += _ballots(before, after)
    if isinstance(event, str) and event not in EVENTS:
        found.append(ActionTaken(event))
    if reported.machine and reported.machine != state.machine:
        found.append(reported.machine)
    proposed = state.next_index if event == PROPOSE else state.proposed
    if not leads_on(before, after):
        proposed = 0
    elif 0 < proposed <= after.commit_index:
        found.append(CommandCommitted(after.current_term))
        proposed = 0
    return Outcome(
        state=NodeState(effects.line, reported.parsed, proposed),
        sends=tuple((id_of(to), message) for to, message in effects.sent),
        facts=tuple(found),
        step=(state_in(state.line), reported),
    )


def _ballots(before: Server, after: Server) -> Iterator[Vote | Candidacy]:
    name = f"S{after.server_id}"
    if vote := elections.vote_in(name, before, after):
        yield vote
    elif after.current_term > before.current_term and str(after.voted_for) == name:
        yield elections.candidacy_in(name, before, after)


def properties_of(host: Host, servers: int, *, rules: bool = True) -> list[Property]:
    """Return Figure 3, what the clients of this node rely on, and perhaps the ``rules``."""

    def has_majority(leader: NodeState, voters: frozenset[int]) -> bool | None:
        possible = Voters(frozenset(map(str, voters)), servers)
        return elections.leader_has_majority(leader.server, possible)

    def committed_on_a_majority(commit: Applied, holders: frozenset[int]) -> bool:
        """A committed entry is in the logs of a majority of the servers, from then on."""
        return 2 * len(holders) > servers

    server, log = attrgetter("server"), attrgetter("log")
    found = [
        _known("election_safety", (AnyFact(Elected), AnyFact(Elected)), rule=_one_leader),
        _of_steps("leader_append_only"),
        _known("log_matching", (AnyState(), AnyState()), log, log),
        _known("leader_completeness", (AnyFact(Committed), AnyFact(Elected))),
        _known("state_machine_safety", (AnyFact(Applied), AnyState()), None, server),
    ]
    if host.has_reads:
        found.append(_new("No read is stale", reads_are_fresh, AnyFact(Answer)))
    if host.has_machine:
        found.append(_new("State machines agree", machines_agree, AnyFact(Machine), AnyState()))
    if rules:
        over = AnyFact(Applied), AllWhere(on_views(_holds, None, log))
        found += map(_of_steps, NODE_RULES)
        found.append(_new("Committed entries are on a majority", committed_on_a_majority, *over))
    if rules and host.has_votes:
        found.append(_known("vote_for_up_to_date_log", (AnyFact(Vote), AnyFact(Candidacy))))
        found.append(
            _known("leader_has_majority", (AnyState(), AllWhere(_may_elect)), rule=has_majority)
        )
    return found


def reads_are_fresh(answer: Answer) -> bool:
    """A read reflects every entry that was committed before it began."""
    return answer.reflected >= answer.committed


def machines_agree(earlier: Machine, node: NodeState) -> bool | None:
    """State machines that have applied the entries up to the same index are the same."""
    if node.machine is None or node.machine.applied != earlier.applied:
        return None
    return node.machine == earlier


def _one_leader(a: Elected, b: Elected) -> bool | None:
    """Check Election Safety. A leader may resume its term with the log that it had."""
    is_prefix = agreement(a.log, b.log) >= min(last_index(a.log), last_index(b.log))
    return election_safety(a, b) or (a.leader_id == b.leader_id and is_prefix)


def _holds(commit: Applied, log: Log) -> bool:
    return contains(log, commit)


def _may_elect(leader: NodeState, voter: NodeState) -> bool:
    if not leader.is_leader or leader.server.server_id == voter.server.server_id:
        return True
    name, ballots = f"S{leader.server.server_id}", {voter.server.current_term: [str(voter.vote)]}
    return elections.may_have_voted(ballots, leader.server.current_term, name)


def _new(title: str, rule: Any, *over: Any) -> Property:
    return Property(
        name=rule.__name__, over=over, predicate=rule, title=title, sentence=rule.__doc__
    )


def _known(name: str, over: Any, *views: Any, rule: Any = None) -> Property:
    prop = PROPERTIES[name]
    predicate = rule or (on_views(prop.predicate, *views) if views else prop.predicate)
    return Property(
        name=name, over=over, predicate=predicate, title=prop.title, sentence=prop.statement
    )


def _of_steps(name: str) -> Property:
    def holds(before: NodeState, after: NodeState) -> bool | None:
        return _verdicts(before.line, after.line).get(name)

    return _known(name, (AnyStep(),), rule=holds)


@lru_cache(1 << 16)
def _verdicts(before: str, after: str) -> dict[str, bool | None]:
    old, new = state_in(before).server, state_in(after).server
    return verdicts_on_step(old, replace(new, log=replace(new.log)))  # a shared log is skipped
