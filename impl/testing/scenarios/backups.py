"""Save backups of a simulated cluster, check them, and restore the cluster from one."""

import asyncio

import msgspec

from impl.consensus.backup.restore import stopped
from impl.consensus.backup.saved_snapshots import SnapshotMetadata, VerifiedSnapshot, head, verify
from impl.consensus.config.address import parse_members
from impl.store.server.offline_backup import restore
from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.linearizability.requests import Request
from impl.testing.observation.situations import Situation
from impl.testing.simulator.nodes import ServerNode
from spec.state import ServerId

STAYS_DOWN = "crash", "power_loss"
"""A node with such a fault joins a restored cluster only when the fault ends."""
PAUSE_S = 0.3
RETRIES = 3
AGE_S = 0.3
"""How long clients go on between a backup and its restore."""


async def save(system: System, node: ServerNode) -> VerifiedSnapshot | None:
    """Download a backup, and check that it has all earlier writes; ``None`` if the node fails."""
    log, committed = system.committed_log, system.committed_log.commit_index
    restores = system.history.restores
    metadata = await node.ask("RAFT", "SNAPSHOT", "TAKE")
    if not isinstance(metadata, bytes) or restores != system.history.restores:
        return None
    about, contents = msgspec.json.decode(metadata, type=SnapshotMetadata), b""
    while len(contents) < about.size:
        piece = await node.ask("RAFT", "SNAPSHOT", "READ", about.sha256, len(contents))
        if not isinstance(piece, bytes) or restores != system.history.restores:
            return None
        assert piece, f"a backup of {node} ends after {len(contents)} of {about.size} bytes"
        contents += piece
    file = node.place.with_name(f"{about.sha256}.backup")
    file.write_bytes(head(about) + contents)
    saved = verify(file)
    assert about.index >= committed, f"a backup is stale: {about.index} of {committed} entries"
    log.check(f"the backup of {node}", log.load(saved.chunks()), about.index)
    system.timeline.reach(Situation.BACKUP)
    return saved


def add_to_load(system: System) -> None:
    """Save backups during all faults. Like reads, they must be refused or be up to date."""
    system.traffic.add(lambda: save(system, system.traffic.any_node()), PAUSE_S)


async def back_up(system: System, selector: NodeSelector, restores: bool) -> None:
    """Save a backup. If it is restored, clients have by then seen newer data, and lose that."""
    saved = await save(system, system.node(selector))
    for _ in range(RETRIES):
        saved = saved or await save(system, system.traffic.any_node())
    if saved is not None and restores:
        system.note(f"a backup is saved, up to index {saved.about.index}")
        with system.traffic.busy():
            await asyncio.sleep(AGE_S)
        if not any(each.may_fail for each in system.operator.nodes):  # no files are being corrupted
            _restore_directories(system, saved)
            down = [node for fault, node in system.injector.active if fault in STAYS_DOWN]
            for each in system.operator.nodes:
                if each not in down:
                    each.start()


async def restore_idle_cluster(system: System, source: ServerNode, loses_disk: bool) -> None:
    """Replace all directories of an idle cluster by a fresh backup. Its clients notice no loss."""
    if (saved := await save(system, source)) is None:
        return
    _restore_directories(system, saved)
    if loses_disk and len(system.operator.nodes) >= 3:
        await _lose_disk_before_all_have_run(system)
    await system.operator.start()
    await system.heal()


def _restore_directories(system: System, saved: VerifiedSnapshot) -> None:
    """Kill all nodes, and give each a directory of a new cluster."""
    operator = system.operator
    name = f"restored-{system.history.restores + 1}"
    system.note(f"all nodes are restored from that backup, as the cluster {name}")
    operator.settings["cluster"] = name
    operator.joining.clear()
    for node in operator.nodes:
        node.kill()
        node.wipe()
        node.flags |= {"cluster": name, "members": operator.members(), "join": "false"}
    restore(
        saved,
        cluster=name,
        members=dict(parse_members(operator.members())),
        directories={ServerId(node.member): node.data for node in operator.nodes},
        limits=system.limits.store,
    )
    with stopped(operator.nodes[0].data) as (_, storage):
        snapshot = storage.load().snapshot
        assert snapshot is not None, "a restored directory has a snapshot"
        chunks = list(storage.snapshot_chunks(snapshot.data))
    system.expect_new_cluster(snapshot.last_included_index, chunks)
    system.timeline.reach(Situation.RESTORE)


async def _lose_disk_before_all_have_run(system: System) -> None:
    """Let a bare majority write and go down. One of them then restarts empty, with the others."""
    nodes = system.operator.nodes
    majority = len(nodes) // 2 + 1
    early, late = nodes[:majority], nodes[majority:]
    for node in early:
        node.start()
    await system.traffic.insist(early[0], system.traffic.writing(b"t1"))
    for node in early:
        node.kill()
    system.note(f"{early[0]} loses its disk, and restarts with the nodes that have not run yet")
    early[0].wipe()
    for node in (early[0], *late):
        node.start()
    await asyncio.sleep(1.5)
    await system.traffic.request(late[0], Request.of(b"GET", b"t1"))
    system.check_history()
