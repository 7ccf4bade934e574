"""The ways to use the library, on a cluster of one member."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any

from benchmarks.growth.cases import Job, Trial, case
from checked_raft import Blocking, Replica, Replicated, backup_directory, command, restore
from examples.replicated_counter import Counter
from impl.store.cli.local_cluster import HOST, choose_ports

LONG_S = 600


@dataclass
class Note:
    """A record."""

    text: str


@dataclass
class Notes:
    """Records by their numbers."""

    by_number: dict[int, Note] = field(default_factory=dict)

    @command
    def put(self, number: int, count: int = 1) -> None:
        self.by_number |= {n: Note(f"note {n}") for n in range(number, number + count)}


def place(trial: Trial) -> dict[str, Any]:
    (ports,) = choose_ports(1, 7401)
    return {"member": 1, "members": {1: f"{HOST}:{ports.peers}"}, "data_dir": trial.folder / "n1"}


def member(trial: Trial, **options: Any) -> Replicated[Notes]:
    return Replicated(Notes, **place(trial), request_timeout=LONG_S, **options)


def on_member(job: Callable[[Trial, Replicated[Notes]], Coroutine[Any, Any, None]]) -> Job:
    """Give a job a member that has a leader."""

    async def run(trial: Trial) -> None:
        async with member(trial) as notes:
            await notes.call(Notes.put, -1)
            await job(trial, notes)

    return lambda trial: asyncio.run(run(trial))


async def at_once(trial: Trial, request: Callable[[int], Awaitable[object]]) -> None:
    with trial.timed():
        await asyncio.gather(*map(request, range(trial.size)))


async def hold(lock: AbstractAsyncContextManager[object], together: asyncio.Barrier) -> None:
    async with lock:
        await together.wait()


@case("`Replicated`: calls in a row", 200)
@on_member
async def call_in_a_row(trial: Trial, notes: Replicated[Notes]) -> None:
    with trial.timed():
        for number in range(trial.size):
            await notes.call(Notes.put, number)


@case("`Replicated`: calls at once", 3000)
@on_member
async def call_at_once(trial: Trial, notes: Replicated[Notes]) -> None:
    await at_once(trial, lambda number: notes.call(Notes.put, number))


@case("`Replicated`: reads at once", 1000)
@on_member
async def read_at_once(trial: Trial, notes: Replicated[Notes]) -> None:
    await at_once(trial, lambda _: notes.read(lambda state: len(state.by_number)))


@case("`Replicated`: waiters in `until`", 500)
@on_member
async def wait_until(trial: Trial, notes: Replicated[Notes]) -> None:
    async def wait(number: int) -> None:
        if not number:
            await notes.call(Notes.put, 0)
        await notes.until(lambda state: 0 in state.by_number)

    await at_once(trial, wait)


@case("`Replicated`: locks that are held together", 1000)
@on_member
async def hold_locks(trial: Trial, notes: Replicated[Notes]) -> None:
    together = asyncio.Barrier(trial.size)
    await at_once(trial, lambda number: hold(notes.lock(str(number), ttl_s=LONG_S), together))


@case("`Replicated`: waiters for one lock", 50)
@on_member
async def wait_for_lock(trial: Trial, notes: Replicated[Notes]) -> None:
    await at_once(trial, lambda _: hold(notes.lock("one", ttl_s=LONG_S), asyncio.Barrier(1)))


@case("`Replicated`: holders of one semaphore", 200)
@on_member
async def hold_semaphore(trial: Trial, notes: Replicated[Notes]) -> None:
    together = asyncio.Barrier(trial.size)
    await at_once(trial, lambda _: hold(notes.semaphore("s", trial.size, ttl_s=LONG_S), together))


@case("`Replicated`: records in a snapshot, a restart, two backups and a restore", 10_000)
def save_and_load(trial: Trial) -> None:
    async def run() -> None:
        async with member(trial) as notes:
            await notes.call(Notes.put, 0, trial.size)
            with trial.timed():
                await notes.compact()
        with trial.timed():
            async with member(trial) as notes:
                await notes.backup(trial.folder / "live")

    asyncio.run(run())
    with trial.timed():
        backup_directory(Notes, trial.folder / "n1", trial.folder / "stopped")
        new: dict[str, Any] = place(trial) | {"data_dir": trial.folder / "new"}
        restore(trial.folder / "live", cluster="new", **new)


@case("`Blocking`: calls in a row", 200)
def call_blocking(trial: Trial) -> None:
    with Blocking(Notes, **place(trial)) as notes:
        notes.call(Notes.put, -1)
        with trial.timed():
            for number in range(trial.size):
                notes.call(Notes.put, number)


@case("`Replica`: writes at once", 3000)
def write_to_replica(trial: Trial) -> None:
    async def run() -> None:
        async with Replica(Counter(), **place(trial), request_timeout=LONG_S) as counter:
            await counter.write(b"1")
            await at_once(trial, lambda _: counter.write(b"1"))

    asyncio.run(run())
