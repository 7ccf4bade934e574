"""Prove by symbolic execution that ``spec.raft.step`` does what the theorems assume of a step.

The executor, its subset of Python and its gaps are those of ``prove --code``. Only the obligations
differ, and more helper rules are executed, since their contracts say nothing about timers.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations
from typing import Any, ClassVar

import z3
from z3 import And, If, Implies, Not, Or

from model_check.raft.proof.logic import Formula, same
from model_check.raft.proof.prover import is_lower
from model_check.raft.proof.symbolic.execution.executor import CompletedPath, path
from model_check.raft.proof.symbolic.execution.sequences import Seq
from model_check.raft.proof.symbolic.execution.values import (
    ANY_SERVER,
    ME,
    Set,
    common,
    is_joint,
    old,
    quorum,
    size,
    term_of,
    z,
)
from model_check.raft.proof.symbolic.inputs.events import EVENTS
from model_check.raft.proof.symbolic.inputs.server import (
    CHANGES,
    CHECK_QUORUM,
    IN_FORCE,
    SOURCE,
    TRANSFERS,
    a_server,
    base_of,
    end_of,
    term_of_entry,
)
from model_check.raft.proof.symbolic.obligations.contracts import CONTRACTS, PARTS
from model_check.raft.proof.symbolic.obligations.step import (
    Obligation,
    SymbolicStep,
    own_part,
    type_obligations,
)
from model_check.raft.proof.symbolic.prove_refinement import AGREED, Proof
from model_check.raft.proof.timing.commit import LeaderStep, follower_step, leader_step
from model_check.raft.proof.timing.election_rule import (
    CANDIDATE,
    FALSE,
    FOLLOWER,
    LEADER,
    REPEATED_VOTE_RESETS,
    RULES,
    TRUE,
    Input,
    Kind,
    Local,
    Outcome,
    Servers,
    View,
    including,
    may_always_send,
    nobody,
)
from model_check.raft.proof.timing.system import SERVER, State
from model_check.raft.proof.timing.timer_expiry import ONLY_NEW_VOTES_RESET
from spec import messages
from spec.events import DurableUpTo, Receive, ResetElectionTimer, Send
from spec.properties.base import Step
from spec.state import Candidate, Leader

READ_HELPERS = ("answer_reads", "on_heartbeat_answered")
"""The helper rules that callers skip. Each is proved once to change nothing that matters here."""
EXCLUDED = ("ChangeMembership", "TransferLeadership", "TimeoutNow")
TARGETS = (AGREED, *READ_HELPERS, *(event for event in EVENTS if event not in EXCLUDED))
"""What is executed: the steps, and the helper rules whose contracts they use."""

MEMBERS = Set.known_as(old(IN_FORCE))
ARBITRARY = State().view(z3.Const("nobody in particular", SERVER))
"""The values of the fields that a role does not have."""
Named = Iterator[tuple[str, Formula]]


class TimingProof(Proof):
    """The proof that each step follows ``election_rule``, and is as ``commit`` assumes."""

    contracts: ClassVar[dict[str, Any]] = {
        name: contract
        for name, contract in CONTRACTS.items()
        if name in READ_HELPERS or name not in PARTS
    }

    def whole(self, name: str) -> SymbolicStep:
        server, event = a_member(), EVENTS[name]()
        return checked(server, event, *self.rules["step"](self.options, server, event))

    def part(self, name: str) -> SymbolicStep:
        server, helper = a_member(), PARTS[name]
        path().assume(helper.precondition(server))
        path().check_feasible()
        path().notes["about"] = name
        return checked(server, None, *helper.step(self.rules[name], self.options, server)())

    def example(self, ended: CompletedPath, obligations: Sequence[Obligation]) -> None:
        """Return no example: a step that differs from the rule does not refute a theorem."""


def a_member() -> Any:
    """Return a symbolic server within the limits of ``catalog.LIMITS``."""
    now = path()
    now.assume(CHECK_QUORUM, Not(CHANGES), Not(is_joint(IN_FORCE)))
    now.assume(MEMBERS.has(ME), MEMBERS.has(SOURCE))
    now.assume(size(MEMBERS.term) >= 2, Not(is_quorum(including(nobody, ME))))
    now.assume(Not(TRANSFERS), Not(z3.Bool("Candidate.transfer")))
    now.assume(Not(z3.Bool("RequestVote.leadership_transfer")))
    return a_server()


def is_quorum(servers: Servers) -> Formula:
    return quorum(Set(servers).term, IN_FORCE)


def checked(before: Any, event: Any, result: Any, asked: Any) -> SymbolicStep:
    """Return a step with its obligations. A helper rule has no event."""
    after, effects = own_part(result, asked)
    if ill_typed := type_obligations(after, effects):
        return SymbolicStep(after, ill_typed, effects)
    path().assume(term_of(after.configuration) == IN_FORCE)
    step = Step(before, event, after, effects)
    expected = outcome_of(step)
    named = [
        *same_view(step, expected.view),
        *same_timer(step, expected),
        *same_messages(step, expected),
        *stays_within_limits(step),
        *replicates(step),
    ]
    assume_extensionality()
    return SymbolicStep(after, [Obligation(name, holds) for name, holds in named], effects)


def assume_extensionality() -> None:
    """Tell the solver that the sets of this path are equal if they have the same servers."""
    now = path()
    defined = {rule.get_id() for rule in now.rules}
    sets = [made for made, rule, _ in now.explorer.sets.values() if rule.get_id() in defined]
    for one, other in combinations(sets, 2):
        now.define(Set.known_as(one).same_as(Set.known_as(other)))
    for one in sets:
        now.define(Set.known_as(common(one, MEMBERS.term)).same_as(MEMBERS))


# --- The refinement mapping ---------------------------------------------------------------------


def kind_of(message: Any) -> Kind | None:
    """Return the kind of a message, or ``None`` if it must have no effect on elections."""
    match message:
        case messages.PreVote():
            return Kind.PRE_VOTE
        case messages.PreVoteResponse():
            return Kind.PRE_VOTE_GRANTED if message.vote_granted else None
        case messages.RequestVote():
            return Kind.REQUEST_VOTE
        case messages.RequestVoteResponse(vote_granted=True):
            return Kind.VOTE_GRANTED
        case messages.AppendEntries() | messages.InstallSnapshot():
            return Kind.APPEND
        case messages.AppendEntriesSuccess() | messages.AppendEntriesMismatch():
            return Kind.APPEND_RESPONSE
        case _:
            return Kind.TERM


def event_of(step: Step) -> Kind | Local | None:
    """Return the event of the rule that a step corresponds to, if any."""
    if isinstance(step.event, Receive):
        return kind_of(step.event.message)
    return next((each for each in Local if each.value == step.event.__class__.__name__), None)


def view_of(server: Any, others: View) -> View:
    """Return the view of a server. What does not matter in its state is taken from ``others``."""
    role, vote = server.role, server.voted_for
    view = replace(others, term=z(server.current_term), has_voted=z3.BoolVal(vote is not None))
    if vote is not None:
        view = replace(view, voted_for=z(vote))
    if isinstance(role, Leader):
        answered = Set.of(role.answered).has
        is_answered = is_quorum(including(answered, ME))
        view = replace(view, role=LEADER, missed=z(role.missed), is_answered=is_answered)
        return view.when(Not(is_answered), answered=answered)
    view = replace(view, pre_votes=Set.of(role.pre_votes).has)
    if isinstance(role, Candidate):
        return replace(view, role=CANDIDATE, votes=Set.of(role.votes_granted).has)
    view = replace(view, role=FOLLOWER, leader_heard=z3.BoolVal(role.leader_heard))
    return view.when(view.leader_heard, missed=z(role.missed))


def last_entry(server: Any) -> tuple[Any, Any]:
    """Return the term and the index of the last entry of a server's log."""
    return term_of_entry(server.log, end_of(server.log)), end_of(server.log)


def named_entry(request: Any) -> tuple[Any, Any]:
    """Return the term and the index of the last entry that a candidate's request names."""
    return z(request.last_log_term), z(request.last_log_index)


def outcome_of(step: Step) -> Outcome:
    """Return what the rule does in place of this step."""
    view, event = view_of(step.before, ARBITRARY), event_of(step)
    if event is None:
        return Outcome(view)
    given = Input(ME, SOURCE, None, None, is_quorum)
    if isinstance(step.event, Receive):
        message = step.event.message
        given = replace(given, term=z(message.term))
        if event in (Kind.PRE_VOTE, Kind.REQUEST_VOTE):
            is_older = is_lower(named_entry(message), last_entry(step.before))
            given = replace(given, is_up_to_date=Not(is_older))
    return RULES[event](view, given)


# --- The obligations ----------------------------------------------------------------------------


def same_view(step: Step, expected: View) -> Named:
    """Yield that the server changes as the rule says, and its log only under a leader."""
    for name, real in vars(view_of(step.after, expected)).items():
        wanted = getattr(expected, name)
        is_same = real(ANY_SERVER) == wanted(ANY_SERVER) if callable(real) else real == wanted
        yield f"{name} changes as the election rule says", is_same
    if not (event_of(step) is Kind.APPEND or isinstance(step.after.role, Leader)):
        yield "only a leader changes logs", same(last_entry(step.before), last_entry(step.after))


def same_timer(step: Step, expected: Outcome) -> Named:
    """Yield that the election timer is reset exactly when the rule says."""
    must, may = (
        z3.substitute(expected.resets_timer, (REPEATED_VOTE_RESETS, choice))
        for choice in (FALSE, TRUE)
    )
    if step.has(ResetElectionTimer):
        yield "the election timer is reset only when the election rule says", may
        yield ONLY_NEW_VOTES_RESET, Implies(may, must)
    else:
        yield "the election timer is reset when the election rule says", Not(must)


def same_messages(step: Step, expected: Outcome) -> Named:
    """Yield that the step sends all that the rule does, and else only what may always be sent."""
    sent = [(kind_of(e.message), z(e.to), e.message) for e in step.effects if isinstance(e, Send)]
    for sending in expected.sends:
        receiver = ANY_SERVER if sending.to_all else SOURCE
        is_due = And(sending.condition, MEMBERS.has(receiver), receiver != ME)
        copies = [
            And(to == receiver, z(message.term) == sending.term)
            for kind, to, message in sent
            if kind is sending.kind
        ]
        yield f"the {sending.kind.value} is sent when it is due", Implies(is_due, Or(copies))
    for kind, to, message in sent:
        if kind is None:
            continue
        term = z(message.term)
        reasons = [
            And(sending.condition, term == sending.term, Or(sending.to_all, to == SOURCE))
            for sending in expected.sends
            if sending.kind is kind
        ]
        reasons.append(And(may_always_send(expected.view, kind), term == expected.view.term))
        yield f"the {kind.value} is sent only when it may be", Or(reasons)
        if kind in (Kind.PRE_VOTE, Kind.REQUEST_VOTE):
            names_it = same(named_entry(message), last_entry(step.after))
            yield f"the {kind.value} names the last entry", names_it


def stays_within_limits(step: Step) -> Named:
    """Yield that the step starts neither a leadership transfer nor a membership change."""
    role = step.after.role
    starts = (
        isinstance(role, Leader) and not (role.transferring_to is None and role.target is None),
        isinstance(role, Candidate) and role.transfer,
        any(request.leadership_transfer for request in step.sent(messages.RequestVote)),
        bool(step.sent(messages.TimeoutNow)),
    )
    yield "no transfer or membership change starts by itself", z3.BoolVal(not any(starts))


def replicates(step: Step) -> Named:
    """Yield what ``commit`` assumes of the steps of followers and of leaders."""
    before, after = step.before, step.after
    if isinstance(step.event, Receive) and isinstance(step.event.message, messages.AppendEntries):
        yield from acknowledges(step, step.event.message)
    if isinstance(before.role, Leader) and isinstance(after.role, Leader):
        term, last = last_entry(before)
        applies = And(term == z(before.current_term), end_of(after.log) == last)
        taken = LeaderStep(
            had=replicas_of(before),
            has=replicas_of(after),
            reports=reporter_of(step),
            is_committed=z(after.commit_index) >= last,
        )
        for name, holds in leader_step(taken, ANY_SERVER, is_quorum).items():
            yield name, Implies(And(applies, MEMBERS.has(ANY_SERVER)), holds)


def acknowledges(step: Step, request: Any) -> Named:
    """Yield that a server acknowledges all entries of a request that continues its log."""
    log, term = step.before.log, z(request.term)
    previous, count = z(request.prev_log_index), Seq.of(request.entries).count
    is_same = And(previous <= end_of(log), term_of_entry(log, previous) == z(request.prev_log_term))
    has_previous = Or(previous < base_of(log), is_same)
    continues_log = And(term >= z(step.before.current_term), count >= 1, has_previous)
    acknowledgements = [
        same(
            (z(e.to), z(e.message.term), z(e.message.match_index)), (SOURCE, term, previous + count)
        )
        for e in step.effects
        if isinstance(e, Send) and isinstance(e.message, messages.AppendEntriesSuccess)
    ]
    yield from follower_step(continues_log, Or(acknowledgements)).items()


def replicas_of(leader: Any) -> Servers:
    """Return the servers that a leader knows to have stored its whole log."""
    table, last = leader.role.match_index, end_of(leader.log)
    is_durable = z(leader.durable_index) >= last
    return lambda n: If(n == ME, is_durable, And(table.has(n), table.at(n) >= last))


def reporter_of(step: Step) -> Servers:
    """Return the server, if any, of which a leader learns that it has stored the whole log."""
    last = last_entry(step.before)
    match step.event:
        case Receive(message=messages.AppendEntriesSuccess(term=term, match_index=index)):
            return lambda n: And(n == SOURCE, same((z(term), z(index)), last))
        case DurableUpTo(term=term, index=index):
            return lambda n: And(n == ME, same((z(term), z(index)), last))
        case _:
            return nobody
