"""Small user programs that exercise each stable interface."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from examples.two_phase_commit import TwoPhaseCommit
from impl.client import Client, Transaction
from model_check import Limits, Reductions, Result, check
from spec.events import BecameLeader, ClientRequest, CommittedUpTo, ElectionTimeout, Receive, Send
from spec.log import entry_at, last_index
from spec.raft import PAPER, recover, step
from spec.state import Command, Configuration, Index, Log, ServerId, Term
from tests.support.processes import Nodes

OUTPUT = {
    "status": "node endpoint role term leader commit applied behind snapshot bytes version "
    "uptime_s problem",
    "member list": "member role peer client problem",
    "log dump": "index term kind holds",
    "snapshot save FILE": "cluster node index term members joining keys saved_at version bytes "
    "sha256",
}
"""The columns of each command. New ones come last, since scripts use their positions."""
STATUS = (
    "member cluster version uptime_s role term leader members joint learners commit_index "
    "applied_index last_index snapshot_index log_bytes clients queued quorum_contact_s stopped "
    "peers"
)
METRICS = """
    raft_applied_index raft_clients raft_commands_total raft_commit_index raft_commit_seconds
    raft_has_leader raft_is_leader raft_last_index raft_leader_changes_total raft_log_bytes
    raft_members raft_queued_commands raft_rejected_frames_total raft_snapshot_index
    raft_sync_seconds raft_term raft_uptime_seconds
"""


def test_spec_step_function_elects_a_leader_and_commits() -> None:
    members = frozenset(ServerId(i) for i in (1, 2, 3))
    servers = {
        i: recover(
            server_id=i,
            configuration=Configuration(old=members),
            current_term=Term(0),
            voted_for=None,
            log=Log(),
        )
        for i in members
    }
    all_effects = []
    waiting = [
        (ServerId(1), ElectionTimeout()),
        (ServerId(1), ClientRequest(commands=(Command(data="x"),))),
    ]
    for event in waiting:
        in_flight = [event]
        while in_flight:
            i, event = in_flight.pop(0)
            servers[i], effects = step(PAPER, servers[i], event)
            all_effects += effects
            for effect in effects:
                if isinstance(effect, Send):
                    received = Receive(source=i, message=effect.message)
                    in_flight.append((effect.to, received))
    assert BecameLeader in map(type, all_effects)
    assert Index(1) in [e.commit_index for e in all_effects if isinstance(e, CommittedUpTo)]
    for server in servers.values():
        assert last_index(server.log) == 1
        entry = entry_at(server.log, Index(1))
        assert entry is not None
        assert entry.payload == Command(data="x")


def test_check_api_explores_a_user_defined_model() -> None:
    plain = Reductions(saturation=False, obsolete=False, symmetry=False, domination=False)
    result = check(TwoPhaseCommit(), reductions=plain, workers=1, limits=Limits(states=1000))
    assert isinstance(result, Result)
    assert (result.result, result.exit_code, result.states) == ("exhausted", 0, 288)
    assert all(tally.holds for tally in result.properties)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """Start a single-node cluster."""
    nodes = Nodes(tmp_path_factory.mktemp("node"), 1)
    try:
        nodes.start()
        yield nodes
    finally:
        nodes.stop()


@pytest.mark.xdist_group("processes")
def test_a_client_reads_writes_and_watches(node: Nodes) -> None:
    async def program() -> None:
        async with Client([f"127.0.0.1:{node[1].clients}"], timeout_s=20) as client:
            await client.set("balance", 100)

            async def withdraw(transaction: Transaction) -> None:
                balance = int(await transaction.get("balance") or 0)
                transaction.set("balance", balance - 30)

            await client.transact(withdraw)
            assert await client.get("balance") == b"70"
            assert await client.increment("balance", 5) == 75
            changes = client.watch("balance", position="0")
            assert [(await anext(changes)).value for _ in range(3)] == [b"100", b"70", b"75"]

    asyncio.run(asyncio.wait_for(program(), 60))


@pytest.mark.xdist_group("processes")
def test_raftctl_output_columns_keep_their_names_and_order(node: Nodes, tmp_path: Path) -> None:
    assert node.run("set", "greeting", "hello").stdout == "OK\n"
    assert node.run("get", "greeting").stdout == "hello\n"
    for command, columns in OUTPUT.items():
        names = columns.split()
        for form in ("json", "simple"):
            words = command.replace("FILE", str(tmp_path / form)).split()
            done = node.run(*words, "-w", form)
            assert done.returncode == 0, done
            if form == "json":
                assert list(json.loads(done.stdout)[0])[: len(names)] == names
            else:
                assert len(done.stdout.splitlines()[0].split("\t")) >= len(names)


@pytest.mark.xdist_group("processes")
def test_status_fields_and_metric_names_still_exist(node: Nodes) -> None:
    assert set(STATUS.split()) <= node[1].status().keys()
    text = node[1].get("/metrics")[1]
    assert [name for name in METRICS.split() if f"# TYPE {name} " not in text] == []
