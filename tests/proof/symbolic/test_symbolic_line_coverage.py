"""Every line of the rules lies on a symbolic path that is also replayed with concrete values."""

import dis
import linecache
import random
from collections import deque
from collections.abc import Iterator
from types import CodeType

import pytest
import z3

from model_check.raft.proof.logic import subterms
from model_check.raft.proof.symbolic.concretize import executed, values
from model_check.raft.proof.symbolic.coverage.covered_events import ALL, functions_of
from model_check.raft.proof.symbolic.execution.values import ME, new, old, size
from model_check.raft.proof.symbolic.inputs.server import IN_FORCE, TARGET, S
from model_check.raft.proof.symbolic.lift import production
from model_check.raft.proof.symbolic.prove_refinement import PROFILES, Subject, proof_of
from model_check.raft.proof.term_cache import cached_terms
from tests.proof.symbolic.test_symbolic_refinement import skips_a_rule

Line = tuple[str, int]
HAS_MEMBERS = z3.Implies(
    z3.Or(S.is_leader(ME), S.is_candidate(ME)),
    z3.And([size(servers) > 0 for servers in (old(IN_FORCE), new(IN_FORCE), TARGET)]),
)
"""The contract of ``successors`` assumes that no leader gets an empty configuration."""
IS_TRANSFER = z3.Bool("is_transfer")
"""The paths of ``start_election`` are replayed by a TimeoutNow, which always is one."""


def lines_of(code: CodeType) -> set[Line]:
    """Return the executable lines of a function."""
    inner = (lines_of(const) for const in code.co_consts if isinstance(const, CodeType))
    own = {line for _, line in dis.findlinestarts(code) if line and line > code.co_firstlineno}
    return {(code.co_filename, line) for line in own}.union(*inner)


def rules() -> dict[str, CodeType]:
    """Return the functions of ``spec`` that are proved."""
    names = set().union(*map(functions_of, ALL))
    return {
        name: value.__code__
        for module in production().values()
        for name, value in vars(module).items()
        if name in names and getattr(value, "__module__", "") == module.__name__
        if module.__name__
        not in ("spec.driver.disk", "spec.driver.sessions", "spec.driver.clients")
    }


def is_subsequence(few, many) -> bool:
    """Return whether ``few`` occur in ``many``, in the same order."""
    rest = iter(many)
    return all(one in rest for one in few)


def tracked_items_decide(path):
    """Return the condition that no untracked item decides an ``all`` or ``any`` on a path.

    The proof explores that case whether or not such an item exists, so an example may lack it.
    """
    constants = filter(z3.is_const, subterms(*filter(z3.is_expr, path.facts)))
    return z3.And([each for each in constants if each.decl().name().startswith("all others, too")])


def replays(profile: str, event: str, missing: set[Line], *conditions) -> Iterator[set[Line]]:
    """Yield, for each path of an event, the missing lines that its concrete replay executes."""
    proof, pending = proof_of(Subject(profile)), [()]
    paths, number = proof.explorer(event).paths(pending), 0
    while missing:
        with executed(lines := []):
            ended = next(paths, None)
        if ended is None:
            break
        number += 1
        random.Random(number).shuffle(pending)
        adds = {(line.file, line.number) for line in lines} & missing
        if ended.error is not None or ended.path.names["it is among them"] or not adds:
            yield set()  # infeasible, about an untracked request, or no new line
        else:
            yield replay(profile, event, ended, conditions) & missing


def replay(profile: str, event: str, ended, conditions) -> set[Line]:
    """Compare a path with a concrete step along it, and return the lines of that step."""
    real = values(ended, HAS_MEMBERS, IS_TRANSFER, tracked_items_decide(ended.path), *conditions)
    if real is None:
        return set()
    with real:
        before, happened = map(real.real, ended.path.notes["given"])
        predicted = [real.real(effect) for effect in ended.result.effects]
    real_step = proof_of(Subject(profile)).real_step
    with executed(lines := []):
        after, effects = real_step(PROFILES[profile], before, happened)
    if not is_subsequence(predicted, effects):  # the path tracks one peer for all
        is_open = any(line.function == "first_of_term" for line in lines)
        is_open |= "match_indices" in functions_of(event)
        assert is_open, "only agreed_index and the bisect_left of first_of_term leave a choice"
        return set()
    is_whole = set(map(type, predicted)) == set(map(type, effects))
    if is_whole and not skips_a_rule(ended):
        with real:
            assert real.real(ended.result.after) == after
    return {(line.file, line.number) for line in lines}


@cached_terms()
def replayed_in_turns(wanted: dict[tuple[str, str], set[Line]], *conditions) -> set[Line]:
    """Return which lines concrete replays execute, of those wanted of each profile and event.

    Events share functions. One at a time, each would search all its paths for the others' lines.
    """
    proof_of.cache_clear()  # a used proof does not execute again what it has merged
    missing = {subject: set(lines) for subject, lines in wanted.items()}
    turns = deque(replays(*subject, lines, *conditions) for subject, lines in missing.items())
    found = set()
    while turns:
        turn = turns.popleft()
        if (new := next(turn, None)) is not None:
            found |= new
            for lines in missing.values():
                lines.difference_update(new)
            turns.append(turn)
    return found


def replayed(profile: str, event: str, wanted: set[Line], *conditions) -> set[Line]:
    """Return the wanted lines that concrete replays of this event's paths execute."""
    return replayed_in_turns({(profile, event): wanted}, *conditions)


def replayed_with_a_retry_term() -> set[Line]:
    """Replay rejections that name a term. Both cases of ``backtrack`` lie on one merged path."""
    names_a_term = z3.Int("AppendEntriesMismatch.retry_term") > 0
    return replayed("server", "AppendEntriesMismatch", lines_of(rules()["backtrack"]), names_a_term)


UNREACHED = {
    "leases are not covered": """
        with_transfer: reads = replace(without_lease(reads), lease_runs=None)
        after_restart: server = replace(server, role=Follower(leader_heard=True))
        on_heartbeat_timeout: server, sends = reads.begin_round_now(server, role)
        on_heartbeat_timeout: return server, sends + checked
        await_round: return answer_reads(server, role)
        begin_round_now: begun = (ResetLeaseTimer(), *begun)
        on_lease_timeout: return replace(server, role=replace(server.role, reads=without_lease(reads))), ()
        holds_lease: return is_quorum(server.configuration, confirmed_by | {server.server_id})
        without_lease: return replace(
        without_lease: reads,
        without_lease: lease_runs=False,
        without_lease: confirmed_by=reads.confirmed_by if reads.confirming else NOBODY,
        answer_confirmed: served, remembered = served | reads.waiting, reads.confirmed_by
    """,  # noqa: E501
    "changes by one server are not covered": """
        why_refused: return "only one server is added or removed at a time"
        next_configuration: return Configuration(old=target)
    """,
    "only in some joint configurations are two of an example's three servers no quorum": """
        answer_reads: return server, ()
    """,
    "it is never called for a leader": """
        has_pre_vote_quorum: case Leader():
        has_pre_vote_quorum: return False
    """,
    "it is called only for a leader": """
        refuse_reads: return ()
    """,
    "it is called only for a leader that counts responses": """
        with_answers_of_new: return server
    """,
    "it is called only during a transfer": """
        is_target_up_to_date: return False
    """,
    "the assertion holds": """
        append_entries_to: "the entry before them is in the log, or the last one that its snapshot covers"
    """,  # noqa: E501
}  # fmt: skip
"""Lines that no example reaches, and why."""


@pytest.mark.slow
def test_an_example_of_a_removed_leader_names_its_real_successor() -> None:
    lines = lines_of(rules()["step_down_if_removed"])
    sending = {line for line in lines if "TimeoutNow" in linecache.getline(*line)}
    assert sending
    assert replayed("server", "DurableUpTo", sending) == sending


@pytest.mark.long
def test_every_proved_line_is_also_executed_with_concrete_values() -> None:
    of_rules = {name: lines_of(code) for name, code in rules().items()}
    texts = {
        line: f"{name}: {linecache.getline(*line).strip()}"
        for name, lines in of_rules.items()
        for line in lines
    }
    excused = {line.strip() for lines in UNREACHED.values() for line in lines.strip().splitlines()}
    assert excused <= set(texts.values())
    missing = {
        line
        for line, text in texts.items()
        if text not in excused and not text.partition(": ")[2].startswith(("case _", "assert"))
    }
    waits_to_be_added = size(old(IN_FORCE)) == 0  # an example has members unless it is told not to
    missing -= replayed("paper", "ElectionTimeout", of_rules["is_outside"], waits_to_be_added)
    missing -= replayed_with_a_retry_term()
    wanted = {}
    for profile in ("server", "paper"):
        for event in ALL:
            of_it = set().union(*(of_rules.get(name, set()) for name in functions_of(event)))
            if event == "become_leader":  # it skips this rule, whose own examples do not call it
                of_it |= of_rules["with_answers_of_new"]
            wanted[profile, event] = missing & of_it
    missing -= replayed_in_turns(wanted)
    assert sorted(texts[line] for line in missing) == []
