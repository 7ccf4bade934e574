"""The early-timeout reduction misses no violation and reports no spurious one."""

import itertools

import pytest

from model_check import check
from model_check.raft.bounds.setup import Membership, Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.model.servers import RULES, Rules
from model_check.raft.mutants import find, load
from spec.events import Effects, Event, Receive
from spec.messages import AppendEntries
from spec.properties.reduction_hints import after_timeout, possible_before_timeout
from spec.raft import Options, step
from spec.state import Follower, Server
from tests.support.checker.reached_state_summaries import searched

pytestmark = pytest.mark.slow


def model(
    bounds: tuple[int, int, int],
    profile: str,
    *,
    early_timeouts: bool,
    rules: Rules = RULES,
    membership: Membership | None = None,
    transfer: bool = False,
) -> RaftModel:
    """Return a Raft model with pre-vote and check-quorum."""
    servers, terms, log_length = bounds
    setup = Setup(
        servers=servers,
        terms=terms,
        log_length=log_length,
        profile=profile,
        pre_vote=True,
        transfer=transfer,
        membership=membership,
    )
    return RaftModel(setup, rules, early_timeouts=early_timeouts)


def timed_out_states(raft: RaftModel) -> tuple[int, set[tuple[str, ...]]]:
    """Return the state count, and all server tuples without leader contact, up to symmetry."""
    search = searched(raft)
    assert search.finding is None
    ids = raft.processes
    permutations = [dict(zip(ids, image, strict=True)) for image in itertools.permutations(ids)]
    names: dict[int, list[str]] = {}
    found = set()
    for row in search.space.tuples.all().tolist():
        for state in row:
            if state not in names:
                server = after_timeout(search.transitions.state(state))
                names[state] = [raft.show(raft.rename_state(r, server)) for r in permutations]
        found.add(min(tuple(sorted(names[s][i] for s in row)) for i in range(len(permutations))))
    return search.space.counters.states, found


@pytest.mark.parametrize(
    ("bounds", "profile", "membership", "transfer"),
    [
        ((2, 2, 1), "paper", None, False),
        ((2, 2, 1), "server", None, False),
        ((3, 1, 1), "paper", None, False),
        ((2, 2, 1), "paper", None, True),
        ((2, 1, 3), "paper", Membership(), False),
    ],
    ids=str,
)
def test_the_same_server_states_are_reached_except_for_leader_contact(
    bounds: tuple[int, int, int], profile: str, membership: Membership | None, transfer: bool
) -> None:
    states, unreduced = timed_out_states(
        model(bounds, profile, early_timeouts=False, membership=membership, transfer=transfer)
    )
    fewer, reduced = timed_out_states(
        model(bounds, profile, early_timeouts=True, membership=membership, transfer=transfer)
    )
    assert reduced == unreduced
    assert fewer < states


def test_possible_before_timeout_inverts_after_timeout() -> None:
    search = searched(model((3, 1, 1), "server", early_timeouts=True))
    servers = [search.transitions.state(number) for number in range(len(search.transitions.states))]
    assert all(after_timeout(server) == server for server in servers)
    assert any(possible_before_timeout(server) for server in servers)
    for server in servers:
        assert all(after_timeout(one) == server for one in possible_before_timeout(server))


@pytest.mark.parametrize("name", ["B14", "B57", "B58"])
def test_the_reduction_preserves_the_counterexample_length_of_a_mutant(name: str) -> None:
    bounds, rules = (3, 2, 0), load(find(name))
    short = check(model(bounds, "paper", early_timeouts=True, rules=rules))
    full = check(model(bounds, "paper", early_timeouts=False, rules=rules))
    assert short.trace is not None
    assert full.trace is not None
    assert short.trace.length == full.trace.length


def ignoring_step(options: Options, server: Server, event: Event) -> tuple[Server, Effects]:
    """Ignore AppendEntries after leader contact, which breaks the reduction's assumption."""
    match server.role, event:
        case Follower(leader_heard=True), Receive(message=AppendEntries(term=term)) if (
            term == server.current_term
        ):
            return server, ()
        case _:
            return step(options, server, event)


IGNORING_RULES = Rules(step=ignoring_step)


@pytest.mark.parametrize(
    ("rules", "expected"), [(RULES, "exhausted"), (IGNORING_RULES, "violated")]
)
def test_the_assumption_that_leader_contact_only_disables_steps_is_checked(
    rules: Rules, expected: str
) -> None:
    raft = model((2, 1, 1), "paper", early_timeouts=True, rules=rules)
    found = searched(raft, only=["hearing_only_hinders"]).finding
    assert ("violated" if found else "exhausted") == expected


def test_rules_that_break_the_assumption_are_explored_without_the_reduction() -> None:
    raft = model((2, 1, 1), "paper", early_timeouts=True, rules=IGNORING_RULES)
    result = check(raft)
    assert isinstance(result.model, RaftModel)
    assert result.model.without_shortcuts() is None
    full = check(result.model)
    assert (result.result, result.states) == (full.result, full.states)


def test_a_property_checked_alone_is_checked_without_the_reduction() -> None:
    result = check(model((2, 1, 0), "paper", early_timeouts=True), only=["election_safety"])
    assert isinstance(result.model, RaftModel)
    assert result.model.without_shortcuts() is None
