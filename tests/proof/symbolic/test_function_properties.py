"""Properties of single functions of ``spec``, proved for all numbers by symbolic execution."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

import pytest
import z3

from model_check.raft.proof.protocol import actions
from model_check.raft.proof.protocol.theory import STATIC
from model_check.raft.proof.prover import symbolic_state
from model_check.raft.proof.symbolic.execution.executor import Explorer
from model_check.raft.proof.symbolic.execution.values import Num
from model_check.raft.proof.symbolic.execution.values import z as as_term
from spec.log import first_conflict, is_up_to_date
from spec.messages import AppendEntries
from spec.quorum import agreed_index
from spec.raft import PAPER, commit_up_to, store_entries, update_term
from spec.state import Configuration, Entry, Index, Log, NoOp, ServerId, Term
from tests.support.spec.cluster import S1, follower


def number(name: str) -> Any:
    """Return a symbolic integer."""
    return Num(z3.Int(name))


def is_valid(formula: Any) -> bool:
    """Return whether a formula holds for all integers."""
    solver = z3.Solver()
    solver.add(z3.Not(formula))
    return solver.check() == z3.unsat


def paths(run: Callable[[], Any]) -> list[tuple[Any, Any]]:
    """Return the condition and result of every path. Together they must cover all integers."""
    completed = list(Explorer(run).paths([()]))
    assert [ended.error for ended in completed if ended.error] == []
    found = [(z3.And(ended.path.facts), ended.result) for ended in completed]
    assert is_valid(z3.Or([condition for condition, _ in found]))
    return found


A, B, C = ((number(f"{x}_term"), number(f"{x}_index")) for x in "abc")


def up_to_date(a: Any, b: Any) -> Any:
    """Return the comparison of §5.4.1 as a formula."""
    return z3.Or([condition for condition, holds in paths(lambda: is_up_to_date(a, b)) if holds])


def test_up_to_date_is_a_total_preorder() -> None:
    assert is_valid(up_to_date(A, A))
    assert is_valid(z3.Or(up_to_date(A, B), up_to_date(B, A)))
    assert is_valid(z3.Implies(z3.And(up_to_date(A, B), up_to_date(B, C)), up_to_date(A, C)))


def test_up_to_date_is_neither_universal_nor_symmetric() -> None:
    """The prover can refute a false statement."""
    assert not is_valid(up_to_date(A, B))
    assert not is_valid(z3.Implies(up_to_date(A, B), up_to_date(B, A)))


def test_abstract_vote_guard_equals_is_up_to_date() -> None:
    """The equality holds for all terms and indices, unlike the bounded refinement check."""
    s: Any = symbolic_state(STATIC)
    n, c = (z3.Const(x, z3.DeclareSort("Server")) for x in "nc")
    effect = actions.grant_vote(s, n, c, as_term(A[1]), as_term(A[0]))
    mine = (number("mine_term"), number("mine_index"))
    same = z3.And(as_term(mine[0]) == s.last_term(n), as_term(mine[1]) == s.last_index(n))
    assert is_valid(z3.Implies(same, up_to_date(A, mine) == effect.guards["up-to-date"]))


def test_commit_up_to_takes_the_maximum_of_old_and_new_index() -> None:
    known, reported, new = number("known"), number("reported"), number("new")
    server = replace(follower(term=1), commit_index=known)
    for condition, index in paths(lambda: commit_up_to(server, min(reported, new))[0].commit_index):
        k, t, n = map(as_term, (known, reported, new))
        smaller = z3.If(t <= n, t, n)
        expected = z3.If(smaller > k, smaller, k)
        assert is_valid(z3.Implies(condition, as_term(index) == expected))


def test_update_term_never_lowers_the_term() -> None:
    now, seen = number("now"), number("seen")
    server = replace(follower(term=1), current_term=now)
    for condition, after in paths(lambda: update_term(server, seen)[0].current_term):
        n, s = as_term(now), as_term(seen)
        assert is_valid(z3.Implies(condition, as_term(after) == z3.If(s > n, s, n)))


@pytest.mark.slow
@pytest.mark.parametrize("new", [None, frozenset({1, 2, 4})])
def test_agreed_index_is_the_highest_of_a_quorum(new: frozenset[ServerId] | None) -> None:
    servers = [ServerId(i) for i in (1, 2, 3, *([4] if new else []))]
    configuration = Configuration(old=frozenset(servers[:3]), new=new)
    reached = {i: number(f"reached_{i}") for i in servers}

    def of_quorum(index: Any) -> Any:
        """Return whether majorities of C_old and C_new have reached the index."""
        groups = [configuration.old, *([new] if new else [])]
        return z3.And(
            [
                z3.Sum([z3.If(as_term(reached[i]) >= index, 1, 0) for i in group]) * 2 > len(group)
                for group in groups
            ]
        )

    feasible = 0
    for condition, agreed in paths(lambda: agreed_index(configuration, reached)):
        feasible += 1
        index, higher = as_term(agreed), z3.Int("higher")
        assert is_valid(z3.Implies(condition, of_quorum(index)))
        assert is_valid(z3.Implies(z3.And(condition, higher > index), z3.Not(of_quorum(higher))))
    assert feasible > 5


def entries(name: str, length: int) -> tuple[Entry, ...]:
    """Return entries with symbolic terms."""
    return tuple(Entry(term=number(f"{name}{i}"), payload=NoOp()) for i in range(length))


@pytest.mark.parametrize("length", range(4))
@pytest.mark.parametrize("sent", range(3))
@pytest.mark.parametrize("prev", range(3))
def test_store_entries_is_idempotent_and_keeps_matching_entries(
    length: int, sent: int, prev: int
) -> None:
    """Terms are symbolic (§5.3). Small lengths suffice, since the rule compares entry by entry."""
    if prev > length:
        return
    server = replace(follower(term=1), log=Log(entries=entries("log", length)))
    request = AppendEntries(
        term=Term(1),
        leader_id=S1,
        prev_log_index=Index(prev),
        prev_log_term=Term(0),
        entries=entries("new", sent),
        leader_commit=Index(0),
    )
    for condition, (after, effects) in paths(lambda: store_entries(PAPER, server, request)):
        matching = after.log.entries[prev : prev + sent]
        assert len(matching) == sent
        for mine, theirs in zip(matching, request.entries, strict=True):
            same = as_term(mine.term) == as_term(theirs.term)
            assert is_valid(z3.Implies(condition, same))
        again = partial(first_conflict, after.log, Index(prev), request.entries)
        for more, conflict in paths(again):
            assert conflict is None or is_valid(z3.Not(z3.And(condition, more)))
        if effects == ():
            assert after.log == server.log
        else:
            conflict_at = effects[0].first_index - 1
            kept = zip(after.log.entries[:conflict_at], server.log.entries, strict=False)
            assert all(a is b for a, b in kept)
            assert conflict_at >= prev
