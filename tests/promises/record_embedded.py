"""The part of ``record_release`` that runs inside a release: it writes embedded members' files.

Usage: ``python -m tests.promises.record_embedded DIRECTORY PORT PORT PORT``. It uses only the
documented library, and creates the folders ``object`` and ``replica``, each with:

``original/N``     a stopped cluster, each member with a snapshot and later log entries
``live.backup``    saved by a running member after the last call
``offline.backup`` saved from a stopped member's directory
``unstarted/N``    restored from ``live.backup`` as the cluster ``restored``, and never started
``restored/N``     restored likewise, and then written to; only member 3 has compacted its log
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from contextlib import AsyncExitStack, ExitStack, suppress
from pathlib import Path

from checked_raft import Blocking, CommandRaised, Replica, backup_directory, restore
from tests.promises.embedded_application import TIMERS, WRITES, Catalogue, Journal, run_round

CENTURY_S = 100 * 365 * 86400.0
HELD = []
"""The locks that were entered. They are never left, as if their holder had crashed."""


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


def record_object(folder: Path, addresses: dict[int, str]) -> None:
    """Record a ``Replicated``; ``facts.json`` gets what only this run knows."""

    def start(number: int, name: str, members: dict[int, str], **options) -> Blocking[Catalogue]:
        place = {"member": [number], "members": members, "data_dir": folder / name}
        return running.enter_context(Blocking(Catalogue, **place, **TIMERS, **options))

    with ExitStack() as running:
        founders = {n: addresses[n] for n in (1, 2)}
        one, two = (start(n, "original", founders) for n in founders)
        times = [one.call(Catalogue.stamp)]
        tokens = [hold(two.election("early", "in the snapshot", ttl_s=CENTURY_S))]
        tokens += [hold(two.semaphore("pool", 2, ttl_s=CENTURY_S))]
        run_round(one, 1)
        one.compact()
        two.compact()
        three = start(3, "original", addresses, join=True)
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
    backup_directory(Catalogue, folder / "original" / "2", folder / "offline.backup")
    restore_twice(folder, addresses)
    with ExitStack() as running:
        members = [start(n, "restored", addresses, cluster="restored") for n in addresses]
        run_round(members[0], 4)
        members[2].compact()
        run_round(members[1], 5)
        wait_for_checksums(members)
    (folder / "facts.json").write_text(json.dumps({"times": times, "tokens": tokens}))


async def record_replica(folder: Path, addresses: dict[int, str]) -> None:
    """Record a ``Replica``, which gets ``WRITES`` before and after each compaction."""

    async def start(name: str, **options) -> list[Replica]:
        places = [{"member": n, "data_dir": folder / name / str(n)} for n in addresses]
        replicas = [Replica(Journal(), members=addresses, **p, **TIMERS, **options) for p in places]
        return [await running.enter_async_context(replica) for replica in replicas]

    async def write_around_compaction(replicas: list[Replica], compacted: list[Replica]) -> None:
        while not all(replica.status().leader for replica in replicas):
            await asyncio.sleep(0.05)
        await write(replicas[0])
        for replica in compacted:
            await replica.compact()
        await write(replicas[1])
        while not is_checked(replicas):
            await asyncio.sleep(0.05)

    async def write(replica: Replica) -> None:
        for data in WRITES:
            with suppress(CommandRaised):
                await replica.write(data)

    async with AsyncExitStack() as running:
        replicas = await start("original")
        await write_around_compaction(replicas, replicas)
        await replicas[2].backup(folder / "live.backup")
    backup_directory(Journal(), folder / "original" / "2", folder / "offline.backup")
    restore_twice(folder, addresses)
    async with AsyncExitStack() as running:
        replicas = await start("restored", cluster="restored")
        await write_around_compaction(replicas, replicas[2:])


if __name__ == "__main__":
    directory, *ports = sys.argv[1:]
    given = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    record_object(Path(directory, "object"), given)
    asyncio.run(record_replica(Path(directory, "replica"), given))
