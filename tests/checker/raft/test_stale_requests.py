"""A shortcut that adds behaviours decides no witness, no violation and no goal by itself."""

from __future__ import annotations

import pytest

from model_check import AnyState, Limits, Model, Outcome, Property, Witness, check
from model_check.raft.bounds.flags import parse_setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.mutants import find, load
from tests.support.checker.reached_state_summaries import searched


class Counter(Model):
    """It counts to 100 in steps of 2. With the shortcut it may also take steps of 1."""

    processes = (0,)

    def __init__(self, wanted, *, has_shortcut=True):
        self.wanted, self.has_shortcut = wanted, has_shortcut

    def initial_states(self):
        return [(0,)]

    def actions(self, process, state):
        return [1, 2][not self.has_shortcut :] * (state < 100)

    def act(self, process, state, action):
        return Outcome(state=state + action)

    def without_shortcuts(self):
        return Counter(self.wanted, has_shortcut=False) if self.has_shortcut else None

    def left_unchecked(self):
        return ()

    def properties(self):
        return [Property(name="natural", over=(AnyState(),), predicate=lambda n: n >= 0)]

    def witnesses(self):
        wanted = Witness(name="wanted", over=(AnyState(),), predicate=lambda n: n == self.wanted)
        return [wanted] * (not self.has_shortcut)


@pytest.mark.parametrize(("wanted", "code"), [(6, 0), (7, 13)])
def test_a_witness_counts_only_if_the_model_reaches_it_without_shortcuts(wanted, code):
    result = check(Counter(wanted))
    assert (result.exit_code, result.states) == (code, 102)
    assert result.scope.has_every_property


def test_a_limit_in_the_search_for_witnesses_stops_the_check():
    def interrupt(progress):
        if "for the witnesses" in progress.doing:
            raise KeyboardInterrupt

    assert check(Counter(6), report=interrupt).result == "interrupted"


def raft(flags, **more):
    return RaftModel(parse_setup(flags), stale_requests=True, **more)


def test_five_servers_reach_their_witnesses_without_stale_requests():
    model = raft("--servers 5 --terms 1 --log-length 1")
    result = check(model)
    assert result.exit_code == 0
    assert not model.witnesses()
    assert {t.property.name for t in result.expected} >= {"leader_elected", "follower_commits"}


@pytest.mark.slow
def test_stale_requests_only_add_to_the_servers_that_are_reached(monkeypatch):
    monkeypatch.setattr("model_check.raft.model.raft_model.FEWEST_SERVERS", 3)

    def reached(model):
        search = searched(model, by_rank=True, only=["log_matching"])
        space, values = search.space, search.table.values
        numbers = (one for n in range(len(space.tuples)) for one in space.renamings_of(n))
        return {tuple(values[n] for n in one) for one in numbers}

    model = raft("--servers 3 --terms 3 --log-length 1")
    assert reached(model) > reached(model.without_shortcuts())


def test_a_counterexample_has_no_stale_request_that_nobody_sent():
    model = raft("--servers 5 --terms 1 --log-length 0", rules=load(find("B01")))
    result = check(model, limits=Limits(states=100_000))
    assert result.result == "violated"
    assert result.trace.length == check(model.without_shortcuts()).trace.length
    assert result.trace.model.without_shortcuts() is None
