"""Raft's server properties ignore processes that are not servers."""

from inspect import signature

import pytest

from model_check.model import AllWhere, AnyState, AnyStep
from model_check.raft.model.properties import predicate_of, quantifiers
from spec.events import ElectionTimeout
from spec.properties.base import SpecProperty, Step
from spec.properties.catalog import PROPERTIES
from spec.raft import PAPER, step
from spec.state import Index
from tests.support.spec.cluster import S1, S2, Cluster

NON_SERVER = object()
"""The state of a process that is not a server."""
BY_NAME = {prop.name: prop for prop in PROPERTIES}
OF_STATES = [
    c
    for c in PROPERTIES
    if set(map(type, quantifiers(c))) == {AnyState}
    and "one" not in signature(c.predicate).parameters  # a server with its disk
]
OF_STEPS = [c for c in PROPERTIES if quantifiers(c) == (AnyStep(),) and not c.feature]


@pytest.fixture
def cluster() -> Cluster:
    """Return a cluster in which S1 is the leader and has committed an entry."""
    cluster = Cluster()
    cluster.elect(S1, S2)
    cluster.request(S1, "x")
    cluster.exchange(S1, S2)
    return cluster


@pytest.mark.parametrize("prop", OF_STATES, ids=lambda c: c.name)
def test_server_invariants_ignore_other_processes(prop: SpecProperty, cluster: Cluster) -> None:
    predicate = predicate_of(prop, plain=False)
    leader, follower = cluster.servers[S1], cluster.servers[S2]
    of_servers = (leader, follower)[: len(quantifiers(prop))]
    assert predicate(*of_servers) == predicate_of(prop, plain=True)(*of_servers)
    assert predicate(*(leader, NON_SERVER)[-len(of_servers) :]) is None


@pytest.mark.parametrize("prop", OF_STEPS, ids=lambda c: c.name)
def test_server_step_properties_ignore_other_processes(
    prop: SpecProperty, cluster: Cluster
) -> None:
    before, event = cluster.servers[S2], ElectionTimeout()
    after, effects = step(PAPER, before, event)
    predicate = predicate_of(prop, plain=False)
    assert predicate(before, event, after, effects) == prop.predicate(
        Step(before, event, after, effects)
    )
    assert predicate(NON_SERVER, event, NON_SERVER, ()) is None


def test_sets_of_servers_exclude_other_processes(cluster: Cluster) -> None:
    commit = next(fact for fact in cluster.history if getattr(fact, "index", None) == Index(1))
    leader = cluster.servers[S1]
    for prop, first in (("committed_on_a_quorum", commit), ("electable_holds_committed", leader)):
        where = quantifiers(BY_NAME[prop], plain=False)[-1]
        assert isinstance(where, AllWhere)
        assert where.relation(first, leader)
        assert not where.relation(first, NON_SERVER)
        assert not where.relation(NON_SERVER, leader)
