"""Any server of an abstract state, with what the proof of the steps has shown of every server.

Unlike the server that takes a step, several of these can stand side by side. Their logs and roles
are lazy, so an invariant branches only on what it reads.
"""

from functools import cache
from typing import Any

import z3

from model_check.raft.proof.protocol import lemmas
from model_check.raft.proof.symbolic.execution.executor import Explorer, path
from model_check.raft.proof.symbolic.execution.records import replace
from model_check.raft.proof.symbolic.execution.sequences import Table
from model_check.raft.proof.symbolic.execution.values import (
    INT,
    ME,
    SERVER,
    TRUTH,
    Id,
    Num,
    Set,
    Term,
)
from model_check.raft.proof.symbolic.inputs.pending_reads import Requests
from model_check.raft.proof.symbolic.inputs.schema import symbolic, unreadable
from model_check.raft.proof.symbolic.inputs.server import (
    FIRST,
    SERVER_LEMMAS,
    by_lemma,
    has_matched,
    in_force,
    local_invariants,
    log_of,
    read_invariants,
)
from spec.state import Candidate, Follower, Leader, Reads, Server

PEER = z3.Const("peer", SERVER)


def log_in(s: Any, n: Term, name: str) -> Any:
    """Return the log of server ``n``."""
    _assume_bounds(s, n)
    return log_of(n, f"{name}.data", s)


def server_in(s: Any, n: Term, name: str) -> Any:
    """Return server ``n``. ``name`` keeps its unconstrained fields apart from those of others."""
    _assume_bounds(s, n)
    path().define(_local_invariants(s, n, name))
    return _server(s, n, name)


def _server(s: Any, n: Term, name: str) -> Any:
    return symbolic(
        Server,
        f"{name}.",
        server_id=Id(n),
        current_term=Num(s.current_term(n)),
        voted_for=lambda: Id(s.voted_for(n)) if path().decide(s.has_voted(n)) else None,
        log=lambda: log_of(n, f"{name}.data", s),
        commit_index=Num(s.commit_index(n)),
        role=lambda: _role(s, n, f"{name}."),
    )


def _assume_bounds(s: Any, n: Term) -> None:
    """Instantiate the lemmas about a server's numbers, so that they prune paths."""
    for lemma in lemmas.last_index_is_not_negative, *SERVER_LEMMAS:
        path().assume(by_lemma(lemma, n, s=s))
    acknowledged = s.acknowledged(n, s.current_term(n))  # no trigger matches this index
    path().assume(by_lemma(lemmas.acknowledged_is_kept_in_the_term, n, acknowledged, s=s))


def _role(s: Any, n: Term, prefix: str) -> Any:
    if path().decide(s.is_leader(n)):
        return _leader(s, n, prefix)
    if path().decide(s.is_candidate(n)):
        return symbolic(Candidate, prefix, votes_granted=Set(lambda k: s.votes_granted(n, k)))
    return symbolic(Follower, prefix)


def _leader(s: Any, n: Term, prefix: str) -> Any:
    in_tables = z3.Function(f"{prefix}in_tables", SERVER, TRUTH)
    reads = symbolic(
        Reads,
        prefix,
        confirming=Requests.named(f"{prefix}confirming"),
        waiting=Requests.named(f"{prefix}waiting"),
        lease_runs=unreadable("Reads.lease_runs, since the proof excludes leases"),
    )
    return symbolic(
        Leader,
        prefix,
        next_index=Table(in_tables, z3.Function(f"{prefix}next_index", SERVER, INT)),
        match_index=Table(in_tables, lambda k: s.match_index(n, k)),
        reads=reads,
    )


@cache
def _local_invariants(s: Any, n: Term, name: str) -> Term:
    """Return what ``obligations.step.same_server`` proves of ``ME``, as a formula of a server."""
    server, cases = _server(s, n, name), []
    for ended in Explorer(lambda: _after_each_step(s, server)).paths([()]):
        if ended.error:
            raise ended.error
        cases.append(z3.Implies(z3.And(ended.path.facts), ended.result))
    return z3.substitute(z3.And(cases), (ME, n), (FIRST, server.first_configuration.term))


def _after_each_step(s: Any, server: Any) -> Term:
    role = server.role
    if not isinstance(role, Leader):
        return z3.And([fact for _, fact in in_force(s, server) + local_invariants(server, PEER)])
    # A field that stays lazy would stand for that of ``ME``. Of earlier rounds nothing is assumed.
    leader = replace(role, target=role.target, answered=role.answered, earlier=())
    server = replace(server, role=leader)
    named = in_force(s, server) + local_invariants(server, PEER) + read_invariants(s, server, PEER)
    facts = z3.And(has_matched(s, leader, PEER), *(fact for _, fact in named))
    return z3.And(facts, z3.ForAll([PEER], facts, patterns=[leader.next_index.has(PEER)]))
