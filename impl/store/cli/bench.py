"""``python -m impl bench``: a closed-loop load generator that measures throughput and latency."""

import asyncio
import random
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import batched

import click
import hiredis
import uvloop

from impl.client.connection import Connection, encode, why_unreachable
from impl.consensus.config.address import Address
from impl.store.cli.common import (
    ClusterAccess,
    NotReached,
    Refused,
    Row,
    ask_any,
    ask_one,
    connection_options,
    output_options,
    show,
)

WARM_UP_S = 0.5
"""The warm-up time before the measurement starts."""
BATCH_KEYS = 500
BATCH_BYTES = 1 << 20
"""The maximum bytes of values in one MSET that prepares the keys."""
PERCENTILES = {"p50_ms": 50, "p90_ms": 90, "p99_ms": 99, "p999_ms": 99.9}
CLOSED_LOOP_NOTE = (
    "Closed loop: each client waits for a reply before it sends its next request. A stall of the "
    "cluster therefore counts as one slow request per client (coordinated omission)."
)


@dataclass(slots=True)
class Load:
    """The workload, the measurement interval, and the results."""

    reads: float
    keys: list[bytes]
    value: bytes
    seconds: float
    password: bytes | None
    begins: float = 0
    ends: float = 0
    latencies: dict[str, list[float]] = field(default_factory=lambda: {"read": [], "write": []})
    errors: Counter[str] = field(default_factory=Counter)
    ended: list[asyncio.Future[None]] = field(default_factory=list)
    """One future for each started client, which completes when that client ends."""

    def next(self) -> tuple[str, bytes]:
        """Return the kind and the bytes of the next request."""
        key = random.choice(self.keys)
        if random.random() < self.reads:
            return "read", encode((b"GET", key))
        return "write", encode((b"SET", key, self.value))

    def record(self, kind: str, began: float, now: float, reply: object) -> None:
        """Record the latency or the error of a reply."""
        if isinstance(reply, hiredis.ReplyError):
            self.errors[str(reply)[:100]] += 1
        elif kind in self.latencies and self.begins <= now < self.ends:
            self.latencies[kind].append(now - began)


class BenchClient(Connection):
    """A connection with one request in flight at a time."""

    def begin(self, load: Load) -> None:
        """Send the first request."""
        self._load = load
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        load.ended.append(self.ended)
        if load.password is None:
            self._ask(*load.next())
        else:
            self._ask("password", encode(("AUTH", load.password)))

    def _ask(self, kind: str, data: bytes) -> None:
        self._kind, self._began = kind, time.perf_counter()
        self.send(data)

    def replied(self, reply: object) -> None:
        """Send the next request, until the time is over."""
        now = time.perf_counter()
        self._load.record(self._kind, self._began, now, reply)
        self._kind = ""
        if now >= self._load.ends:
            self.close()
        else:
            self._ask(*self._load.next())

    def connection_lost(self, error: Exception | None) -> None:
        """End the client; a request in flight counts as an error."""
        super().connection_lost(error)
        if self._kind:
            self._load.errors["the connection was lost before the reply"] += 1
        if not self.ended.done():
            self.ended.set_result(None)


@click.command()
@click.option("--clients", type=click.IntRange(1, 10_000), default=16, show_default=True)
@click.option(
    "--seconds",
    type=click.FloatRange(min=0, min_open=True, max=86_400),
    default=10.0,
    show_default=True,
    help="Duration of the measurement, after a warm-up of half a second.",
)
@click.option(
    "--reads",
    type=click.FloatRange(0, 1),
    default=0.0,
    show_default=True,
    help="Share of the requests that are GET; the others are SET.",
)
@click.option(
    "--value-size", type=click.IntRange(0, 1 << 20), default=128, show_default=True, help="Bytes."
)
@click.option("--keys", type=click.IntRange(1, 1_000_000), default=1000, show_default=True)
@click.option(
    "--prefix",
    default="bench:",
    show_default=True,
    help="Key prefix. No existing key may have it; the keys are deleted at the end.",
)
@click.option("--spread", is_flag=True, help="Connect to all endpoints, not only the leader.")
@connection_options
@output_options
def bench(
    clients: int,
    seconds: float,
    reads: float,
    value_size: int,
    keys: int,
    prefix: str,
    spread: bool,
    form: str,
    access: ClusterAccess,
) -> None:
    """Measure the throughput and latency of a running cluster.

    Each client waits for a reply before it sends its next request (a closed loop). So a pause of
    the cluster counts as one slow request per client, not as all the requests that could have been
    sent meanwhile. All clients run in this one process, whose overhead is part of the result.
    Writes are durable on a majority when they are acknowledged, and reads are linearizable. Exits
    with 1 if any request failed.
    """
    names = [f"{prefix}{number}".encode() for number in range(keys)]
    load = Load(reads, names, bytes(value_size), seconds, access.password)
    asyncio.run(_require_unused(access, names))
    try:
        uvloop.run(_bench(access, load, clients, spread))
        rows = [
            _row(kind, latencies, clients, seconds)
            for kind, latencies in load.latencies.items()
            if latencies
        ]
        show(rows, form)
        if form == "table" and rows:
            click.echo(CLOSED_LOOP_NOTE)
        if load.errors:
            causes = "; ".join(
                f"{count} times {text}" for text, count in load.errors.most_common(5)
            )
            click.echo(f"{load.errors.total()} requests failed: {causes}", err=True)
    finally:
        asyncio.run(_remove(access, names))
    if load.errors:
        raise SystemExit(1)


async def _bench(access: ClusterAccess, load: Load, clients: int, spread: bool) -> None:
    targets = await _reachable(access) if spread else [await _leader(access)]
    if load.reads:
        await _prepare(access, load.keys, load.value)
    load.begins = time.perf_counter() + WARM_UP_S
    load.ends = load.begins + load.seconds
    try:
        await asyncio.gather(
            *(_connect(access, targets[i % len(targets)], load) for i in range(clients))
        )
        await asyncio.wait(load.ended, timeout=WARM_UP_S + load.seconds)
    finally:  # also on a signal: no write may follow the removal of the keys
        load.ends = min(load.ends, time.perf_counter())
        late = (await asyncio.wait(load.ended, timeout=access.timeout_s))[1] if load.ended else ()
    if late:
        load.errors["timed out"] += len(late)


async def _require_unused(access: ClusterAccess, keys: list[bytes]) -> None:
    """Raise ``Refused`` if any of the keys exists, since the benchmark deletes them all."""
    for part in batched(keys, BATCH_KEYS, strict=False):
        if await ask_any(access, "EXISTS", *part):
            name = part[0].decode(errors="replace")
            raise Refused(f"keys like {name!r} already exist: delete them, or use another --prefix")


async def _prepare(access: ClusterAccess, keys: list[bytes], value: bytes) -> None:
    """Give values to the keys that will be read."""
    at_once = max(1, min(BATCH_KEYS, BATCH_BYTES // (len(value) + 1)))
    for part in batched(keys, at_once, strict=False):
        words = [word for key in part for word in (key, value)]
        await ask_any(access, "MSET", *words, changes=True)


async def _remove(access: ClusterAccess, keys: list[bytes]) -> None:
    for part in batched(keys, BATCH_KEYS, strict=False):
        await ask_any(access, "DEL", *part, changes=True)


async def _reachable(access: ClusterAccess) -> Sequence[Address]:
    """Return the endpoints that know a leader, or all if none does."""
    statuses = await asyncio.gather(
        *(ask_one(access, at, "RAFT", "STATUS") for at in access.endpoints)
    )
    pairs = zip(access.endpoints, statuses, strict=True)
    return [
        at for at, status in pairs if isinstance(status, dict) and status["leader"]
    ] or access.endpoints


async def _leader(access: ClusterAccess) -> Address:
    deadline = time.monotonic() + access.timeout_s
    while (answer := await ask_any(access, "RAFT", "LEADER")) is None:  # as during an election
        if time.monotonic() > deadline:
            raise NotReached(
                "there is no leader, or it has not announced its address yet: see status"
            )
        await asyncio.sleep(0.05)
    return Address.parse(answer.decode())


async def _connect(access: ClusterAccess, address: Address, load: Load) -> None:
    try:
        async with asyncio.timeout(access.timeout_s):
            client = await BenchClient.open(str(address), access.tls)
        client.begin(load)
    except OSError as error:
        raise NotReached(f"{address}: {why_unreachable(error)}") from None


def _row(kind: str, latencies: list[float], clients: int, seconds: float) -> Row:
    latencies.sort()
    ranks = {name: _percentile(latencies, percent) for name, percent in PERCENTILES.items()}
    return {
        "kind": kind,
        "clients": clients,
        "seconds": seconds,
        "requests": len(latencies),
        "per_second": round(len(latencies) / seconds, 1),
        "mean_ms": round(1000 * sum(latencies) / len(latencies), 3),
        **{name: round(1000 * value, 3) for name, value in ranks.items()},
        "max_ms": round(1000 * latencies[-1], 3),
    }


def _percentile(ordered: list[float], percent: float) -> float:
    """Return the smallest value that at least ``percent`` percent of all values do not exceed."""
    rank = -(-len(ordered) * percent // 100)
    return ordered[max(0, int(rank) - 1)]
