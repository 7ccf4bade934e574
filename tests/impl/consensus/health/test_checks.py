"""Unit tests of individual health checks. The simulation tests cover them in combination."""

import errno
import os
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from impl.consensus.clock.local import Timing
from impl.consensus.config.tls import Validity
from impl.consensus.health.checks import check_certificates, check_data, check_links
from impl.consensus.health_conditions import Problem
from impl.consensus.membership.address_book import MemberAddresses, was_removed
from impl.consensus.transport.peers import PeerHealth
from impl.consensus.transport.wire import Health
from impl.store.config.spelling import FLAGS
from impl.store.monitoring.conditions import too_many_clients
from spec.properties.history_variables import initial_server
from spec.recovery.identity import Identity, Introduction
from spec.state import Configuration, Follower, Leader, ServerId

ONE, TWO, THREE = (ServerId(i) for i in (1, 2, 3))
ALL = frozenset({ONE, TWO, THREE})
FOUNDER = Introduction(identity=Identity(incarnation=ONE, server_id=ONE), has_entries=True)


def heard(round_trip_s: float = 0.001) -> PeerHealth:
    health = Health(sent_ms=0, problems=(), is_removed=False, answers_ms=0, age_ms=0)
    found = PeerHealth(health, 0.0)
    found.round_trips_s.append(round_trip_s)
    return found


def member(
    *, is_full=False, busy_s=0.0, snapshot_failure="", access_error="", heard=None
) -> SimpleNamespace:
    """Return a founder whose disk and links are as given."""
    return SimpleNamespace(
        node=SimpleNamespace(
            server=initial_server(ONE, ALL),
            snapshot_failure=snapshot_failure,
            disk_busy_s=busy_s,
            disk_timeout_s=2.0,
            timing=Timing(),
            fence=None,
        ),
        peers=SimpleNamespace(heard=heard or {}, outdated=dict, incoming=(), links={}, offers=dict),
        disk=SimpleNamespace(is_refusing=is_full, usual_s=0.0, access_error=access_error),
        storage=SimpleNamespace(gone=None, lacks_snapshot=False),
        admission=SimpleNamespace(
            exclusions={},
            keeper=SimpleNamespace(storage_error=""),
            identity=FOUNDER.identity,
            introduction=FOUNDER,
            introductions={},
            predecessor_witness=lambda: None,
        ),
        spelling=FLAGS,
        settings=SimpleNamespace(member=ONE, data_dir=Path("d"), election_timeout_min=0.15),
    )


def certificate(days_left: float) -> Iterator[Problem]:
    ends = datetime.now(UTC) + timedelta(days=days_left)
    validity = Validity("certificate c.crt", ends - timedelta(days=20), ends, True)
    return check_certificates([validity], int(1000 * time.time()))


@pytest.mark.parametrize(
    ("found", "kind", "message", "is_ready"),
    [
        (check_data(member(is_full=True)), "disk-full", "free some space", False),
        (check_data(member(busy_s=9)), "disk-hangs", "has not finished a write for 9 s", False),
        (check_data(member(access_error=os.strerror(errno.EMFILE))), "disk-barred", "ulimit", True),
        (check_data(member(snapshot_failure="d/taken.part")), "no-snapshot", "d/taken.part", True),
        (
            [too_many_clients([*["::1"] * 9, *map(str, range(91))], 100)],
            "max-clients",
            "(9 from ::1) and accepts no more",
            False,
        ),
        ([too_many_clients(["::1"] * 80, 100)], "max-clients", "ulimit", False),
        (certificate(1), "certificate", "c.crt is valid until 2", True),
        (certificate(-1), "certificate", "c.crt is valid until 2", False),
        (check_links(member(heard={TWO: heard(0.2)})), "slow-link", "n2 in 0.20 s", True),
    ],
    ids=lambda v: v if isinstance(v, str) else "",
)
def test_each_problem_names_its_cause(found, kind: str, message: str, is_ready: bool) -> None:
    (problem,) = found
    assert (problem.kind, problem.is_ready) == (kind, is_ready)
    assert message in problem.text


def test_a_healthy_node_has_no_problem() -> None:
    healthy = member(heard={TWO: heard()})
    assert not [*check_data(healthy), *check_links(healthy), *certificate(5)]


def test_only_the_leader_classifies_a_peer_as_removed() -> None:
    configuration = Configuration(old=frozenset({ONE}))
    role = Leader(next_index=None, match_index=None, target=frozenset({ONE, TWO}))
    leader = SimpleNamespace(configuration=configuration, role=role)
    follower = SimpleNamespace(configuration=configuration, role=Follower())
    assert [was_removed(leader, {}, peer) for peer in (ONE, TWO, THREE)] == [False, False, True]
    assert not was_removed(follower, {}, THREE)
    assert not was_removed(leader, {THREE: MemberAddresses(None, returns=True)}, THREE)


def test_removed_members_are_not_listed_as_peers() -> None:
    book = {TWO: MemberAddresses(None), THREE: MemberAddresses(None, learner=True)}
    for members, removed in ((frozenset({ONE}), [TWO]), (frozenset(), [])):
        server = SimpleNamespace(configuration=Configuration(old=members), role=Follower())
        assert [peer for peer in (ONE, TWO, THREE) if was_removed(server, book, peer)] == removed
