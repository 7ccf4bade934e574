"""What is wrong with a node is named, with what to do; what is not wrong is not."""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import time
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from impl.conditions import Problem
from impl.config.tls import Paper
from impl.health.checks import LASTS_S, ProblemLog
from impl.health.readiness import Problems, Trial, was_removed
from impl.membership.address_book import Place
from impl.node.node import Node
from impl.node.requests import Answer, Done, NotDone
from impl.store.store import KeyValueStore
from impl.transport.links import Heard
from impl.transport.wire import Health
from spec.cluster import initial_server
from spec.identity import Identity, Introduction
from spec.state import Configuration, Follower, Index, Leader, ServerId

ONE, TWO, THREE = (ServerId(i) for i in (1, 2, 3))
ALL = frozenset({ONE, TWO, THREE})
FOUNDER = Introduction(identity=Identity(incarnation=ONE, server_id=ONE), has_entries=True)


def heard(round_trip_s: float = 0.001) -> Heard:
    health = Health(sent_ms=0, problems=(), is_removed=False, answers_ms=0, age_ms=0)
    found = Heard(health, 0.0)
    found.round_trips_s.append(round_trip_s)
    return found


def problems(
    others: Mapping[ServerId, Heard] | None = None,
    *,
    troubles: Mapping[ServerId, str] | None = None,
    old: frozenset[ServerId] = ALL,
    is_full: bool = False,
    busy_s: float = 0.0,
    clock: Problem | None = None,
    removed_by: ServerId | None = None,
    snapshot_trouble: str = "",
    barred: str = "",
    certificate_days: float = 5,
    waits: bool = False,
    crowd: tuple[int, str, int] | None = None,
) -> Problems:
    """Those of node 1 of a cluster of three, as far as they are not said here."""
    server = initial_server(ONE, old)
    member = SimpleNamespace(
        node=SimpleNamespace(
            server=server,
            leader_id=TWO,
            leads=False,
            why_no_leader=lambda: "no quorum: reached 1 of 3",
            time=SimpleNamespace(problem=clock),
            removed_by=removed_by,
            snapshot_trouble=snapshot_trouble,
            disk_busy_s=busy_s,
            fence=None,
            clock=SimpleNamespace(wall_ms=lambda: 1000 * time.time()),
        ),
        peers=SimpleNamespace(
            heard=others or {},
            troubles=lambda: troubles or {},
            addresses={TWO: "", THREE: ""},
            incoming=(),
            links={},
            offers=dict,
        ),
        disk=SimpleNamespace(refusal="full" * is_full, usual_s=0.0, barred=barred),
        storage=SimpleNamespace(gone=None, lacks_snapshot=False),
        admission=SimpleNamespace(
            exclusions={},
            storage_error="",
            identity=FOUNDER.identity,
            introduction=FOUNDER,
            introductions={},
            predecessor_witness=lambda: None,
        ),
        settings=SimpleNamespace(
            member=ONE, data_dir=Path("d"), election_timeout_min=0.15, max_clients=100
        ),
    )
    member.node._network = member.peers
    member.node.reach = partial(Node.reach, member.node)
    member.node.reaches_quorum = Node.reaches_quorum.fget(member.node)
    expires = datetime.now(UTC) + timedelta(days=certificate_days)
    paper = Paper("certificate c.crt", expires - timedelta(days=20), expires, True)
    tls = SimpleNamespace(papers=[paper])
    return Problems(
        member, SimpleNamespace(waits=waits), KeyValueStore(), (None, tls), lambda: crowd
    )


@pytest.mark.parametrize(
    ("server", "troubles", "leader", "said"),
    [
        (ONE, {TWO: "refused", THREE: "silent"}, None, "no quorum: reached 1 of 3 (n2 refused, n3"),
        (ONE, {TWO: "refused"}, TWO, "no leader elected: reached 2 of 3 (n2 refused)"),
        (ONE, {}, None, "no leader elected: reached 3 of 3"),
        (ONE, {THREE: "refused"}, TWO, "n2 leads, and n1 lacks what it has written"),
        (TWO, {THREE: "refused"}, TWO, "a majority has not answered n2, which leads"),
    ],
)
def test_a_missing_leader_is_told_apart_from_a_missing_quorum(
    server: ServerId, troubles: Mapping[ServerId, str], leader: ServerId | None, said: str
) -> None:
    node = SimpleNamespace(
        server=SimpleNamespace(server_id=server, configuration=Configuration(old=ALL)),
        leads=server == leader,
        leader_id=leader,
        leader=leader,
        fence=None,
        disk_busy_s=0.0,
        _compaction=SimpleNamespace(is_overdue=False),
        _network=SimpleNamespace(troubles=lambda: troubles),
    )
    node.reach = partial(Node.reach, node)
    assert Node.why_no_leader(node).startswith(said)


@pytest.mark.parametrize(
    ("found", "kind", "said", "is_ready"),
    [
        (problems(is_full=True), "disk-full", "make room", False),
        (problems(busy_s=9), "disk-hangs", "has not finished a write for 9 s", False),
        (problems(barred=f"d/store: {os.strerror(errno.EMFILE)}"), "disk-barred", "ulimit", True),
        (problems(snapshot_trouble="d/taken.part: no room"), "no-snapshot", "d/taken.part", True),
        (problems(troubles={TWO: "refused", THREE: "refused"}), "no-quorum", "1 of 3", False),
        (
            problems(removed_by=TWO),
            "removed",
            "n1 was removed from the cluster, says its leader n2",
            False,
        ),
        (problems(clock=Problem(kind="clock", text="NTP")), "clock", "NTP", True),
        (
            problems(troubles={TWO: "refused", THREE: "is of cluster 'x'"}, old=frozenset()),
            "no-quorum",
            "n3 is of cluster 'x'",
            False,
        ),
        (problems(waits=True), "behind", "no quorum", False),
        (problems(crowd=(100, "::1", 9)), "max-clients", "(9 from ::1) and takes no more", False),
        (problems(crowd=(80, "::1", 9)), "max-clients", "or let the system allow it", False),
        (problems(certificate_days=1), "certificate", "c.crt is valid until 2", True),
        (problems(certificate_days=-1), "certificate", "c.crt is valid until 2", False),
        (problems({TWO: heard(round_trip_s=0.2)}), "slow-link", "n2 in 0.20 s", True),
    ],
    ids=lambda v: v if isinstance(v, str) else "",
)
def test_each_problem_says_what_to_do(
    found: Problems, kind: str, said: str, is_ready: bool
) -> None:
    (problem,) = found.now()
    assert (problem.kind, problem.is_ready) == (kind, is_ready)
    assert said in problem.text


@pytest.mark.parametrize(
    "found",
    [
        problems(),
        problems(troubles={THREE: "refused"}),
        problems(removed_by=TWO, old=frozenset()),
    ],
    ids=["all well", "one is away", "waits to be added"],
)
def test_what_is_not_this_nodes_problem(found: Problems) -> None:
    assert found.now() == ()


def test_a_problem_that_lasts_is_logged_once_and_so_is_its_end(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level("INFO")
    told = ProblemLog()
    for now_s, is_full in enumerate((True, False, True, True, True, True, False, False)):
        told.note(now_s, problems(is_full=is_full).now())
    lines = [(record.levelno, record.getMessage()[:8]) for record in caplog.records]
    assert lines == [
        (logging.ERROR, "the disk"),
        (logging.INFO, "no longe"),
    ]


def test_a_node_is_behind_while_a_read_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("impl.health.readiness.TRIAL_S", 0.0)

    async def look() -> None:
        asked: asyncio.Queue[Answer] = asyncio.Queue()
        clock = SimpleNamespace(now=asyncio.get_running_loop().time)
        node = SimpleNamespace(read=lambda queries, answer: asked.put_nowait(answer), clock=clock)
        trial = Trial(node, lambda refusal: None)
        now = [0.0]
        trial._now = lambda: now[0]
        trying = asyncio.create_task(trial.go_on())
        for outcome, waits in ((NotDone("no leader"), True), (Done([], Index(1)), False)):
            answer = await asked.get()
            assert trial.waits
            answer(outcome)
            while asked.empty():  # it asks again
                await asyncio.sleep(0)
            assert trial.waits == waits
        now[0] += LASTS_S + 1
        assert trial.waits
        trying.cancel()

    asyncio.run(look())


def test_only_a_leader_knows_who_was_removed() -> None:
    configuration = Configuration(old=frozenset({ONE}))
    role = Leader(next_index=None, match_index=None, target=frozenset({ONE, TWO}))
    leader = SimpleNamespace(configuration=configuration, role=role)
    follower = SimpleNamespace(configuration=configuration, role=Follower())
    assert [was_removed(leader, {}, peer) for peer in (ONE, TWO, THREE)] == [False, False, True]
    assert not was_removed(follower, {}, THREE)
    assert not was_removed(leader, {THREE: Place(None, returns=True)}, THREE)


def test_members_that_were_removed_are_no_peers_of_a_status() -> None:
    book = {TWO: Place(None), THREE: Place(None, learner=True)}
    for members, removed in ((frozenset({ONE}), [TWO]), (frozenset(), [])):
        server = SimpleNamespace(configuration=Configuration(old=members), role=Follower())
        assert [peer for peer in (ONE, TWO, THREE) if was_removed(server, book, peer)] == removed
