"""Contracts for helper rules, which are proved once instead of at every call.

A helper rule runs only on the paths of its own proof (``notes["is about"]``). Other paths skip it
and assume only what was proved of it.
"""

import inspect
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any

import z3

from model_check.raft.proof.logic import member
from model_check.raft.proof.protocol import lemmas
from model_check.raft.proof.symbolic.execution.executor import Unsupported, path
from model_check.raft.proof.symbolic.execution.merging import unless_idle
from model_check.raft.proof.symbolic.execution.records import Record, replace
from model_check.raft.proof.symbolic.execution.sequences import Many, Unseen
from model_check.raft.proof.symbolic.execution.values import (
    ANY_SERVER,
    CONFIGURATION,
    FOR_ALL,
    ME,
    Id,
    Members,
    Num,
    Set,
    Term,
    quorum,
    term_of,
    z,
)
from model_check.raft.proof.symbolic.inputs.events import EVENTS, delivery, receive, round_invariant
from model_check.raft.proof.symbolic.inputs.schema import declared, symbolic, unreadable
from model_check.raft.proof.symbolic.inputs.server import (
    FIRST_SUCCESSOR,
    MESSAGE_ROUND,
    SOURCE,
    S,
    by_lemma,
    end_of,
    part_of,
)
from model_check.raft.proof.symbolic.obligations.type_invariant import type_errors
from spec.events import BecameLeader, Event, ResetElectionTimer
from spec.messages import AppendEntriesMismatch, RequestVoteResponse, TimeoutNow
from spec.options import Options
from spec.properties.elections import messages_carry_current_term, new_leader_announces_itself
from spec.properties.progress import elections_ask_all
from spec.state import Candidate, Configuration, Leader, Round, Server, ServerId


def has_agreed(index: Term, reached: Any, configuration: Any) -> Term:
    """Return the contract of ``agreed_index``: the index is 0, or a quorum has reached it.

    If a quorum has the leader's whole log, the index must be the last one.
    """
    some, all_of_it = (
        quorum(holders(upto, reached), term_of(configuration)) for upto in (index, reached.end)
    )
    return z3.And(z3.Or(index == 0, some), z3.Implies(all_of_it, index == reached.end))


def with_end(match_indices: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap ``match_indices`` to record the leader's last index and configuration in its table."""

    def called(leader: Any) -> Any:
        reached = match_indices(leader)
        reached.end, reached.configuration = end_of(leader.log), leader.configuration
        return reached

    return called


def holders(index: Term, reached: Any) -> Term:
    """Return the set of servers that have reached an index."""
    return Set(lambda k: z3.And(reached.has(k), reached.at(k) >= index)).term


def highest_of(reached: Any) -> Term:
    """Return z3 facts about sorted match indices: the first is the maximum, and a server has it.

    They include the lemmas that bound that server's match_index by the leader's log.
    """
    descending, server = reached.descending(), z3.Const("who has most", ANY_SERVER.sort())
    first, has_any = z(descending.item(z3.IntVal(0))), descending.count > 0
    inside = member(ANY_SERVER, holders(reached.end, reached))
    is_higher = z3.Implies(inside, z3.And(has_any, reached.at(ANY_SERVER) <= first))
    is_known = (
        by_lemma(lemmas.match_index_was_acknowledged, ME, server),
        by_lemma(lemmas.acknowledged_is_in_the_log_of_the_term, server, S.current_term(ME)),
    )
    return z3.And(
        z3.ForAll([ANY_SERVER], is_higher, patterns=[inside]),
        z3.Implies(has_any, z3.And(reached.has(server), reached.at(server) == first)),
        *is_known,
    )


def agreed(agreed_index: Callable[..., Any]) -> Callable[..., Any]:
    """Replace ``agreed_index`` by its contract: the result is 0, or a quorum has reached it.

    ``Proof.agreed`` proves this contract.
    """

    def some(configuration: Any, reached: Any) -> Any:
        now = path()
        if now.notes.pop("about", None) == agreed_index.__name__:
            return agreed_index(configuration, reached)
        now.notes.setdefault("counted in", []).append((configuration, reached.configuration))
        table = (z3.simplify(part(ANY_SERVER)) for part in (reached.has, reached.at))
        asked = term_of(configuration), *table
        known = now.explorer.agreed  # keeps the terms alive, or z3 would reuse their IDs
        index, _ = known.setdefault(
            tuple(each.get_id() for each in asked), (z3.Int(f"agreed {len(known) + 1}"), asked)
        )
        now.define(has_agreed(index, reached, configuration))
        now.notes.setdefault("counted", {})[str(index)] = holders(index, reached)
        return Num(index)

    return some


def recording_confirmers(answer_confirmed: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap ``answer_confirmed`` to record, for ``abstract_actions``, who confirmed each round."""

    def called(server: Any, role: Any) -> Any:
        noted = path().notes.setdefault("confirmed", {})
        for each in (role.reads, *role.earlier):
            noted[str(each.round)] = Set.of(each.confirmed_by | {server.server_id})
        return answer_confirmed(server, role)

    return called


def any_successors(server: Any) -> Any:
    """Return what is assumed of ``successors``: the first of them is another server."""
    assert isinstance(server.role, Leader), "only a leader has successors"
    path().assume(FIRST_SUCCESSOR != ME)
    return Many([Id(FIRST_SUCCESSOR)], Unseen.RESULTS, has_items=True, placed=1).of_class(list)


PARAMETERS: dict[str, dict[str, Any]] = {
    "agreed_index": {"configuration": Configuration, "index_of": Any},
    "match_indices": {"server": Server},
    "successors": {"server": Server},
    "with_answer": {"server": Server, "follower": ServerId},
    "with_answers_of_new": {"server": Server, "configuration": Configuration},
    "answer_reads": {"server": Server, "role": Leader},
    "start_election": {"options": Options, "server": Server, "transfer": bool},
    "become_leader": {"options": Options, "server": Server},
    "on_heartbeat_answered": {"server": Server, "follower": ServerId, "of_round": Round},
}
"""The parameters for which each contract holds. A rule with others is a gap in the proof."""


def covered_arguments(rule: Callable[..., Any], *arguments: Any, **named: Any) -> dict[str, Any]:
    """Return a call's arguments by name; raise ``Unsupported`` if the rule's proof omits them."""
    call = signature_of(rule).bind(*arguments, **named)
    call.apply_defaults()
    for name, kind in PARAMETERS[rule.__name__].items():
        value = call.arguments[name]
        if kind is Options and value is not path().notes.get("options"):
            raise Unsupported(f"{rule.__name__}() gets other options than the step")
        for place, wanted in type_errors(value, kind, name) if kind is not Options else ():
            raise Unsupported(f"{rule.__name__}() is proved only if {place} {wanted}")
    return call.arguments


signature_of = lru_cache(len(PARAMETERS))(inspect.signature)


@dataclass(frozen=True, eq=False)
class SkippedCall:
    """A placeholder, among a step's effects, for the effects of a skipped helper rule."""

    rule: str
    server: Any
    """The server that was passed to the rule."""
    left: Any
    """The stand-in for the server that the rule returns."""
    more: tuple[Any, ...]
    """The rule's arguments after the server."""


def proved_separately(rule: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a helper function of ``spec`` so that it is proved once, and skipped in its callers.

    The rule is proved for every server that meets its precondition. It must be the caller's last
    change to the server; ``step.execute_step`` rejects a caller that changes more.
    """

    def called(*arguments: Any, **named: Any) -> Any:
        notes, name = path().notes, rule.__name__
        if notes.pop("about", None) == name:
            return rule(*arguments, **named)
        given = covered_arguments(rule, *arguments, **named)
        if name in CHANGES and is_new_leader(given["server"]):
            return rule(*arguments, **named)
        given.pop("options", None)
        server, *more = given.values()
        rest = SkippedCall(name, server, changed(server, name), tuple(more))
        notes.setdefault("ends with", []).append(rest)
        return rest.left, Many((rest,), Unseen.RESULTS, has_items=False)

    return called


def hiding_changes(rule: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a separately proved function of ``spec``: callers may not read what it changes.

    They prove no precondition, so the function is proved for every server, even one that violates
    the invariant.
    """

    def called(*arguments: Any, **named: Any) -> Any:
        if path().notes.pop("about", None) == rule.__name__:
            return rule(*arguments, **named)
        server = covered_arguments(rule, *arguments, **named)["server"]
        return (
            rule(*arguments, **named) if is_new_leader(server) else changed(server, rule.__name__)
        )

    return called


CHANGES = {
    "answer_reads": ("reads", "earlier"),
    "with_answer": ("answered",),
    "with_answers_of_new": ("answered",),
}
"""The only fields of a leader that these rules change. The other helper rules may change all."""


def is_new_leader(server: Any) -> bool:
    """Return whether this step has built the leader's role. The rules in ``CHANGES`` run on it."""
    return type(server.role) is Leader


def changed(server: Any, rule: str) -> Any:
    """Return the server after a skipped rule; reading a changed field raises ``Unsupported``."""
    if rule not in CHANGES:
        return hiding(server, declared(Server), rule)
    if not isinstance(server.role, Leader):
        return server
    return replace(server, role=hiding(server.role, CHANGES[rule], rule))


def hiding(record: Any, names: Collection[str], rule: str) -> Any:
    """Return a copy of a record in which reading one of these fields raises ``Unsupported``."""
    kind = record.__class__
    parts = {name: part_of(record, name) for name in declared(kind)}
    for name in names:
        hidden = unreadable(f"{kind.__name__}.{name} is read after {rule}(), which may change it")
        hidden.__wrapped__ = parts[name]  # type: ignore[attr-defined]
        parts[name] = hidden
    return Record(kind, parts)


def of_any_server(covers: Callable[..., bool]) -> Callable[..., bool]:
    """Replace ``covers``, a superset test on servers, by that test for one arbitrary server."""

    def has_it(servers: Any) -> Term:
        if type(servers) is Set:
            return servers.has(FOR_ALL[-1])
        return z3.Or([z3.BoolVal(False), *(each.term == FOR_ALL[-1] for each in servers)])

    return lambda servers, wanted: path().decide(z3.Implies(has_it(wanted), has_it(servers)))


def as_quorum(can_decide: Callable[..., bool]) -> Callable[..., bool]:
    """Replace one of the properties' tests for a quorum by the symbolic ``quorum``, a majority.

    The tests compare the two.
    """
    return lambda servers, configuration: path().decide(
        quorum(Set.of(servers).term, term_of(configuration))
    )


PROPERTY_CONTRACTS: dict[str, Any] = {
    "covers": of_any_server,
    "can_elect": as_quorum,
    "can_commit": as_quorum,
}
"""Replacements for the helpers of properties that read many servers at once."""
CONTRACTS: dict[str, Any] = {
    "agreed_index": agreed,
    "match_indices": with_end,
    "successors": lambda rule: any_successors,
    "advance_commit_index": unless_idle,
    "next_configuration": unless_idle,
    "with_answer": hiding_changes,
    "with_answers_of_new": hiding_changes,
    "answer_reads": proved_separately,
    "answer_confirmed": recording_confirmers,
    "replicate": unless_idle,
    "replicate_to": unless_idle,
    "timeout_now": unless_idle,
    "refuse_reads": unless_idle,
    "start_election": proved_separately,
    "become_leader": proved_separately,
    "on_heartbeat_answered": proved_separately,
}
"""The wrappers of rules that have a contract, and of those that often do nothing."""


# --- Preconditions ------------------------------------------------------------------------------


@dataclass(frozen=True)
class HelperRule:
    """A function of ``spec`` that others call last, and that is proved once for all callers."""

    precondition: Callable[..., Term]
    """The precondition on the server and other arguments, which default to those of ``step``."""
    event: Callable[[], Any]
    """An event that leads to the rule, for counterexamples."""
    step: Callable[[Any, Any, Any], Callable[[], Any]] = partial
    """Builds the call of the rule."""
    taken_as: Callable[[], Event] = EVENTS["ElectionTimeout"]
    """The event that the refinement mapping sees for this rule."""
    writes: bool = False
    """Whether the rule may write to disk. If so, its effects must come last."""
    known: Callable[[Any, Any], tuple[Any, Sequence[Any]]] = lambda rules, server: (server, ())
    """The postcondition: the resulting server and effects, as far as callers' properties need."""
    properties: tuple[Any, ...] = (messages_carry_current_term,)
    """The progress properties that are proved of the rule."""


def has_won(server: Any) -> Term:
    """Return whether the server is a candidate with the votes of a quorum."""
    if not isinstance(server.role, Candidate):
        return z3.BoolVal(False)
    return quorum(Set.of(server.role.votes_granted).term, term_of(server.configuration))


def another_vote() -> Any:
    """Return an event that delivers an already counted vote again."""
    return delivery(symbolic(RequestVoteResponse, term=Num(S.current_term(ME)), vote_granted=True))


def another_answer() -> Any:
    """Return the arrival of an AppendEntries response that can only confirm a heartbeat round.

    It says nothing about the log.
    """
    message = symbolic(
        AppendEntriesMismatch,
        term=Num(S.current_term(ME)),
        prev_log_index=0,
        retry_from=0,
        retry_term=0,
        round=Num(MESSAGE_ROUND),
    )
    return delivery(message)


ANSWER = Id(SOURCE), Num(MESSAGE_ROUND)
"""An arbitrary server and the arbitrary round that it confirms."""
ANY_CONFIGURATION = Members(z3.Const("any_configuration", CONFIGURATION))


def is_answered(server: Any, *reply: Any) -> Term:
    """Return whether the responder is another server and confirmed the heartbeat round, if any."""
    by, of_round = reply or ANSWER
    return z3.And(by.term != ME, round_invariant(S, z(server.current_term), z(of_round), by.term))


def election_result(rules: Any, server: Any) -> tuple[Any, Sequence[Any]]:
    """Return the result of ``start_election``: a next-term candidate that requests all votes."""
    if rules["is_outside"](server):
        return server, ()
    role = symbolic(Candidate, "new.", votes_granted=frozenset({server.server_id}), transfer=False)
    term, vote = server.current_term + 1, server.server_id
    server = replace(server, current_term=term, voted_for=vote, role=role)
    return server, (ResetElectionTimer(), *rules["request_votes"](server))


PARTS = {
    "start_election": HelperRule(
        lambda server, *transfer: z3.BoolVal(not isinstance(server.role, Leader)),
        lambda: receive(symbolic(TimeoutNow, term=Num(S.current_term(ME)))),
        lambda rule, *given: partial(rule, *given, transfer=path().decide(z3.Bool("is_transfer"))),
        writes=True,
        known=election_result,
        properties=(messages_carry_current_term, elections_ask_all),
    ),
    "become_leader": HelperRule(
        has_won,
        another_vote,
        writes=True,
        known=lambda rules, server: (server, (BecameLeader(term=server.current_term),)),
        properties=(messages_carry_current_term, new_leader_announces_itself),
    ),
    "answer_reads": HelperRule(
        lambda server, *role: z3.BoolVal(
            isinstance(server.role, Leader) and all(each is server.role for each in role)
        ),
        another_answer,
        lambda rule, _, server: partial(rule, server, server.role),
    ),
    "with_answer": HelperRule(
        lambda server: z3.BoolVal(True),
        another_answer,
        lambda rule, _, server: lambda: (rule(server, Id(SOURCE)), ()),
    ),
    "with_answers_of_new": HelperRule(
        lambda server: z3.BoolVal(True),
        EVENTS["ChangeMembership"],
        lambda rule, _, server: lambda: (rule(server, ANY_CONFIGURATION), ()),
    ),
    "on_heartbeat_answered": HelperRule(
        is_answered,
        another_answer,
        lambda rule, _, server: partial(rule, server, *ANSWER),
        another_answer,
    ),
}
