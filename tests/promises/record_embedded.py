"""The part of ``record_release`` that runs inside a release: it writes embedded members' files.

Usage: ``python -m tests.promises.record_embedded DIRECTORY PORT PORT PORT``. It uses only the
documented library, and creates the folders ``object`` and ``replica``, each with:

``original/N``     a killed cluster, each member with a snapshot and later log entries
``live.backup``    saved by a running member after the last call
``offline.backup`` saved from a killed member's directory
``unstarted/N``    restored from ``live.backup`` as the cluster ``restored``, and never started
``restored/N``     restored likewise, and then written to; only member 3 has compacted its log

Since 0.12, the folder ``roster`` has the directories of one member whose object has identities:

``killed``         with a snapshot, and later calls whose checksum is in the file ``results``
``stopped``        the same after a graceful stop, which takes a snapshot
"""

import asyncio
import json
import os
import shutil
import sys
import time
from contextlib import suppress
from pathlib import Path

from checked_raft import Blocking, CommandRaised, Replica, backup_directory, restore
from tests.promises.embedded_application import (
    TIMERS,
    WRITES,
    Catalogue,
    Journal,
    Roster,
    run_round,
)

CENTURY_S = 100 * 365 * 86400.0
HELD = []
"""The members and locks that were entered. They are never left, since their process is killed."""


def in_killed_process(record, *arguments) -> None:
    """Call a function whose members are never stopped, since that would compact their logs."""
    if (child := os.fork()) == 0:
        record(*arguments)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0, f"{record.__name__} has failed"


def hold(lock) -> int:
    """Enter a lock for good, and return its fencing token."""
    HELD.append(lock)
    return lock.__enter__().token


def is_checked(members) -> bool:
    """Return whether each member has agreed on the checksum of all that any has applied."""
    statuses = [member.status() for member in members]
    return min(s.checked_index for s in statuses) == max(s.applied_index for s in statuses)


def wait_for_checksums(members) -> None:
    """Wait until the members store a checksum that a replay of their log has to reproduce."""
    while not is_checked(members):
        time.sleep(0.05)


def restore_twice(folder: Path, addresses: dict[int, str]) -> None:
    for name in "unstarted", "restored":
        for n in addresses:
            new = {"member": n, "members": addresses, "data_dir": folder / name / str(n)}
            restore(folder / "live.backup", cluster="restored", **new)


# --- Replicated objects ---------------------------------------------------------------------------


def start(kind: type, number: int, folder: Path, members: dict[int, str], **options) -> Blocking:
    member = Blocking(kind, member=[number], members=members, data_dir=folder, **TIMERS, **options)
    HELD.append(member)
    return member.__enter__()


def record_original_object(folder: Path, addresses: dict[int, str]) -> None:
    """Record a ``Replicated``; ``facts.json`` gets what only this run knows."""
    founders = {n: addresses[n] for n in (1, 2)}
    one, two = (start(Catalogue, n, folder / "original", founders) for n in founders)
    times = [one.call(Catalogue.stamp)]
    tokens = [hold(two.election("early", "in the snapshot", ttl_s=CENTURY_S))]
    tokens += [hold(two.semaphore("pool", 2, ttl_s=CENTURY_S))]
    run_round(one, 1)
    one.compact()
    two.compact()
    three = start(Catalogue, 3, folder / "original", addresses, join=True)
    one.add_member(3, addresses[3])
    run_round(one, 2)  # in a session that the snapshot has
    run_round(three, 3)  # in a session that the log opens
    times += [two.call(Catalogue.stamp)]
    tokens += [hold(one.election("late", "in the log", ttl_s=CENTURY_S))]
    tokens += [hold(one.semaphore("pool", 2, ttl_s=CENTURY_S))]
    with three.lock("released", ttl_s=2) as lease:
        tokens += [lease.token]
        lease.sleep(1)  # it is renewed
    wait_for_checksums([one, two, three])
    three.backup(folder / "live.backup")
    (folder / "facts.json").write_text(json.dumps({"times": times, "tokens": tokens}))


def record_restored_object(folder: Path, addresses: dict[int, str]) -> None:
    members = [
        start(Catalogue, n, folder / "restored", addresses, cluster="restored") for n in addresses
    ]
    run_round(members[0], 4)
    members[2].compact()
    run_round(members[1], 5)
    wait_for_checksums(members)


def record_object(folder: Path, addresses: dict[int, str]) -> None:
    in_killed_process(record_original_object, folder, addresses)
    backup_directory(Catalogue, folder / "original" / "2", folder / "offline.backup")
    restore_twice(folder, addresses)
    in_killed_process(record_restored_object, folder, addresses)


def record_roster(folder: Path, addresses: dict[int, str]) -> None:
    def found_two_teams() -> None:
        member = start(Roster, 1, folder / "killed", addresses)
        member.call(Roster.found, "in the snapshot")
        member.compact()
        member.call(Roster.found, "in the log")

    def stop_gracefully() -> None:
        member = start(Roster, 1, folder / "stopped", addresses)
        member.read(repr)
        member.__exit__(None, None, None)

    in_killed_process(found_two_teams)
    shutil.copytree(folder / "killed", folder / "stopped")
    in_killed_process(stop_gracefully)


# --- A Replica ------------------------------------------------------------------------------------


async def write(replica: Replica) -> None:
    for data in WRITES:
        with suppress(CommandRaised):
            await replica.write(data)


async def write_around_compaction(
    folder: Path, addresses: dict[int, str], compacted: list[int], **options
) -> dict[int, Replica]:
    """Start a cluster, and give it ``WRITES`` before and after some members compact their logs."""
    replicas = {}
    for n in addresses:
        place = {"member": n, "members": addresses, "data_dir": folder / str(n)}
        replicas[n] = await Replica(Journal(), **place, **TIMERS, **options).__aenter__()
    while not all(replica.status().leader for replica in replicas.values()):
        await asyncio.sleep(0.05)
    await write(replicas[1])
    for n in compacted:
        await replicas[n].compact()
    await write(replicas[2])
    while not is_checked(replicas.values()):
        await asyncio.sleep(0.05)
    return replicas


def record_replica(folder: Path, addresses: dict[int, str]) -> None:
    async def original() -> None:
        replicas = await write_around_compaction(folder / "original", addresses, [1, 2, 3])
        await replicas[3].backup(folder / "live.backup")

    async def restored() -> None:
        await write_around_compaction(folder / "restored", addresses, [3], cluster="restored")

    def run(record) -> None:
        asyncio.new_event_loop().run_until_complete(record())

    in_killed_process(run, original)
    backup_directory(Journal(), folder / "original" / "2", folder / "offline.backup")
    restore_twice(folder, addresses)
    in_killed_process(run, restored)


if __name__ == "__main__":
    directory, *ports = sys.argv[1:]
    given = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    record_object(Path(directory, "object"), given)
    record_roster(Path(directory, "roster"), {1: given[1]})
    record_replica(Path(directory, "replica"), given)
