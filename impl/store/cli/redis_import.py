"""``raftctl import``: copy the strings of a running Redis into a cluster.

Every command used here is idempotent, so it is retried until it is answered. A value is written
only if it differs from the cluster's, which keeps the last run before the cutover short.
"""

import asyncio
import re
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from itertools import batched
from pathlib import Path
from typing import Any, NoReturn
from urllib.parse import parse_qsl, unquote_to_bytes, urlsplit

import click
import hiredis

from impl.client.connection import Connection, Word
from impl.consensus.config.address import Address, ConfigError, whole
from impl.errors import CommandFailed, Unavailable
from impl.store.cli.common import (
    ClusterAccess,
    NotReached,
    OutcomeUnknown,
    Refused,
    Row,
    connection_options,
    context_trusting,
    output_options,
    show,
    tls_context,
    usage,
)
from impl.store.config.text_files import read_password
from impl.store.data.database import MAX_VALUE_BYTES
from impl.store.data.store import DATABASES

BATCH_KEYS = 500
BATCH_BYTES = 4 << 20
"""The approximate limit on the bytes of values in one batch."""
RETRY_S = 60.0
"""How long to retry while Redis or the cluster is unavailable."""
EARLIER_MS, LATER_MS = 100, 2_000
"""How much earlier or later a copy may expire and still count as unchanged.

An earlier expiry is tolerated only up to the time between the two reads, because a lock must not
expire early.
"""
EXIT_SKIPPED = 5
"""The exit code if some keys cannot be stored in a cluster."""
LOSS_INDICATORS = (
    *(b"run_id", b"master_replid", b"evicted_keys"),
    *(b"cmdstat_flushall", b"cmdstat_flushdb", b"cmdstat_swapdb"),
)
"""The fields of INFO that change when Redis replaces or drops its data."""


class Endpoint:
    """A client of Redis or of the cluster. Commands go to the database number ``database``."""

    def __init__(self, name: str, access: ClusterAccess) -> None:
        self.database = 0
        self.connections = 0
        """The number of connections used so far. Each may have reached a different process."""
        self._name = name
        self._connection: Connection | None = None
        self._selected = 0
        self._failover = access.failover()
        self.close = self._failover.close

    async def ask(self, commands: Sequence[Sequence[Word]], allowed_error: str = "-") -> list[Any]:
        """Return the replies to commands, which may be executed more than once.

        Errors that begin with ``allowed_error`` are returned; others raise ``CommandFailed``.
        """

        async def attempt(connection: Connection) -> list[Any]:
            if connection is not self._connection:
                self._connection, self._selected = connection, 0
                self.connections += 1
            if self._selected != self.database:
                await connection.ask("SELECT", self.database)
                self._selected = self.database
            replies = await connection.ask_all(commands)
            for reply in replies:
                if isinstance(reply, hiredis.ReplyError) and not str(reply).startswith(
                    allowed_error
                ):
                    raise reply
            return replies

        try:
            if self._connection is None:  # a wrong address fails at once
                await self._failover.run(lambda _: asyncio.sleep(0))
                self._failover.timeout_s = RETRY_S
            return await self._failover.run(attempt, extra_s=RETRY_S) if commands else []
        except Unavailable as error:
            raise Unavailable(f"{self._name}: {error}") from None

    async def scan(self) -> AsyncIterator[list[bytes] | None]:
        """Yield all keys in batches, and ``None`` if the scan starts over.

        A cursor is valid in one process only, since each has its own hash seed.
        """
        cursor, connections = b"0", self.connections
        while True:
            ((following, keys),) = await self.ask([("SCAN", cursor, "COUNT", BATCH_KEYS)])
            if cursor != b"0" and connections != self.connections:
                cursor = b"0"
                yield None
                continue
            cursor, connections = following, self.connections
            if keys:
                yield keys
            if cursor == b"0":
                return


@dataclass(slots=True)
class Copy:
    """The import of one Redis database into the cluster's database with the same number."""

    number: int
    redis: Endpoint
    store: Endpoint
    copied: int = 0
    unchanged: int = 0
    deleted: int = 0
    left_out: Counter[str] = field(default_factory=Counter)
    """The number of skipped keys, by reason."""
    examples: dict[str, bytes] = field(default_factory=dict)

    async def run(self, size: int) -> None:
        """Copy all strings. ``size`` is the number of keys that Redis had at the start."""
        self.redis.database = self.store.database = self.number
        label = f"database {self.number}"
        with click.progressbar(length=size, label=label, file=sys.stderr) as bar:
            async for keys in self.redis.scan():
                if keys is None:
                    self.unchanged = 0
                    self.left_out.clear()
                else:
                    await self._copy_batch(keys)
                    bar.update(len(keys))

    async def find_surplus(self) -> list[bytes]:
        """Return the cluster's keys that Redis does not have as strings."""
        self.redis.database = self.store.database = self.number
        surplus = []
        async for keys in self.store.scan():
            types = await self.redis.ask([("TYPE", key) for key in keys or ()])
            surplus += [k for k, kind in zip(keys or (), types, strict=True) if kind != b"string"]
        return surplus

    async def delete(self, keys: list[bytes]) -> None:
        """Delete keys of the cluster."""
        self.store.database = self.number
        for batch in batched(keys, BATCH_KEYS, strict=False):
            (count,) = await self.store.ask([("DEL", *batch)])
            self.deleted += count

    async def _copy_batch(self, keys: list[bytes]) -> None:
        queries = [look for key in keys for look in (("TYPE", key), ("STRLEN", key))]
        replies = await self.redis.ask(queries, "WRONGTYPE")
        strings, size = list[bytes](), 0
        for key, kind, length in zip(keys, replies[::2], replies[1::2], strict=True):
            if isinstance(length, hiredis.ReplyError):
                self._skip(key, f"of type {kind.decode()}")
            elif length > MAX_VALUE_BYTES:
                self._skip(key, f"longer than {MAX_VALUE_BYTES} bytes")
            else:
                strings.append(key)
                size += length
                if size > BATCH_BYTES:
                    await self._copy(strings)
                    strings, size = [], 0
        await self._copy(strings)

    async def _copy(self, keys: list[bytes]) -> None:
        queries = [look for key in keys for look in (("GET", key), ("PTTL", key))]
        began = time.monotonic()
        source_replies, target_replies = (
            await self.redis.ask(queries, "WRONGTYPE"),
            await self.store.ask(queries),
        )
        passed_ms = round(1000 * (time.monotonic() - began))
        sets: list[tuple[Any, ...]] = []
        for index, key in enumerate(keys):
            value, left_ms = source_replies[2 * index : 2 * index + 2]
            current, current_ms = target_replies[2 * index : 2 * index + 2]
            if isinstance(value, hiredis.ReplyError):
                self._skip(key, "whose type has changed meanwhile")
                continue
            if value is None or left_ms in (-2, 0):
                continue  # it has expired or was deleted
            is_near = -min(passed_ms, EARLIER_MS) <= current_ms - left_ms < LATER_MS
            if value == current and (left_ms < 0) == (current_ms < 0) and is_near:
                self.unchanged += 1
            else:
                sets.append(("SET", key, value, *(("PX", left_ms) if left_ms > 0 else ())))
        for (_, key, *_), reply in zip(sets, await self.store.ask(sets, "ERR"), strict=True):
            if isinstance(reply, hiredis.ReplyError):
                self._skip(key, f"refused: {reply}")
            else:
                self.copied += 1

    def _skip(self, key: bytes, reason: str) -> None:
        self.left_out[reason] += 1
        self.examples.setdefault(reason, key)

    @property
    def has_keys(self) -> bool:
        """Whether any key was copied, unchanged, deleted or skipped."""
        return bool(self.copied or self.unchanged or self.deleted or self.left_out)

    def row(self) -> Row:
        """Return the counts for this database as an output row."""
        return {
            "database": self.number,
            "copied": self.copied,
            "unchanged": self.unchanged,
            "deleted": self.deleted,
            "left_out": self.left_out.total(),
        }


@dataclass(frozen=True, slots=True)
class Fingerprint:
    """The state of the source at one moment. Two of them show whether it may have lost keys."""

    connections: int
    info: dict[bytes, bytes]
    sizes: dict[int, int]
    """The number of keys in each database that is to be copied."""

    def discontinuity(self, before: Fingerprint) -> str:
        """Return why this may not be the data set of ``before``, or the empty string."""
        if self.connections != before.connections:
            return "the connection to Redis broke"
        for name in LOSS_INDICATORS:
            if self.info.get(name) != before.info.get(name):
                return f"Redis has replaced or dropped data (INFO shows another {name.decode()})"
        return ""

    def persistent_keys(self, database: int) -> int:
        """Return the number of keys without a TTL; of all keys, if INFO is not allowed."""
        counts = re.match(rb"keys=(\d+),expires=(\d+)", self.info.get(b"db%d" % database, b""))
        return int(counts[1]) - int(counts[2]) if counts else self.sizes.get(database, 0)


def _check_unchanged(before: Fingerprint, after: Fingerprint, *, deletes: bool) -> None:
    """Reject a source that has lost keys; with ``deletes``, also one that may have."""
    reason = after.discontinuity(before)
    if reason and any(after.sizes.get(n, 0) < size for n, size in before.sizes.items()):
        raise Refused(f"{reason}, and it has fewer keys than before")
    if deletes and reason:
        raise Refused(f"nothing was deleted: {reason}, so it may have lost keys")
    if deletes and any(after.persistent_keys(n) < before.persistent_keys(n) for n in before.sizes):
        raise Refused("nothing was deleted: Redis has fewer keys than before, so stop its clients")


async def _read_info(redis: Endpoint) -> dict[bytes, bytes]:
    """Return the fields of HELLO, which needs no permission, and of INFO, which is older."""
    hello, *infos = await redis.ask([("HELLO", 2), ("INFO",), ("INFO", "commandstats")], "")
    info_fields = dict(zip(hello[::2], hello[1::2], strict=True)) if isinstance(hello, list) else {}
    for info in infos:
        if isinstance(info, bytes):
            info_fields |= dict(line.partition(b":")[::2] for line in info.splitlines())
    return info_fields


def _check_source(info_fields: dict[bytes, bytes], *, deletes: bool) -> None:
    """Reject a source that may lack keys. With ``deletes``, require proof that it is complete."""
    link = info_fields.get(b"master_link_status")
    if link not in (None, b"up"):
        raise Refused(
            "Redis is a replica whose link is down, so it may lack keys: import from its master"
        )
    if deletes and (
        info_fields.get(b"mode") == b"cluster" or info_fields.get(b"cluster_enabled") == b"1"
    ):
        raise Refused("a node of a Redis Cluster has only some of the keys: omit --delete")
    if deletes and info_fields.get(b"role") != b"master" and link is None:
        raise Refused(
            "--delete needs to know that Redis is up to date: allow the Redis user to run INFO"
        )


async def _inspect(redis: Endpoint, number: int | None, deletes: bool) -> Fingerprint:
    """Check the source, and return its fingerprint."""
    sizes = {}
    for redis.database in range(1 << 16) if number is None else (number,):
        try:
            (sizes[redis.database],) = await redis.ask([("DBSIZE",)])
        except CommandFailed as error:
            if not sizes:
                raise
            if "out of range" in str(error) or "not allowed in cluster mode" in str(error):
                break
            raise CommandFailed(f"{error}; to copy only database 0, add /0 to the URL") from None
    redis.database = min(sizes)
    info = await _read_info(redis)
    _check_source(info, deletes=deletes)
    if deletes and not any(sizes.values()):
        raise Refused("Redis is empty, so --delete would remove everything: use FLUSHDB for that")
    return Fingerprint(redis.connections, info, sizes)


async def _import(
    source: ClusterAccess,
    target: ClusterAccess,
    number: int | None,
    deletes: bool,
    copies: list[Copy],
) -> None:
    """Copy one database, or all that Redis has; ``copies`` records the progress."""
    with (
        closing(Endpoint("Redis", source)) as redis,
        closing(Endpoint("the cluster", target)) as store,
    ):
        before = await _inspect(redis, number, deletes)
        for database, size in before.sizes.items():
            copies.append(copy := Copy(database, redis, store))
            if size and database < DATABASES:
                await copy.run(size)
            elif size:
                copy.left_out[f"in a database beyond {DATABASES - 1}"] = size
        pruned = [copy for copy in copies if deletes and copy.number < DATABASES]
        surplus = [await copy.find_surplus() for copy in pruned]
        # Redis is not read after this check, so no later change of it can cause a deletion.
        _check_unchanged(before, await _inspect(redis, number, deletes), deletes=deletes)
        for copy, keys in zip(pruned, surplus, strict=True):
            await copy.delete(keys)


_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command("import")
@click.argument("source", metavar="redis[s]://[USER:PASSWORD@]HOST:PORT[/DATABASE]")
@click.option("--source-password-file", type=_FILE, help="Redis' password, if not in the URL.")
@click.option("--source-cacert", type=_FILE, help="For rediss: trust this CA.")
@click.option("--source-cert", type=_FILE, help="For rediss: client certificate.")
@click.option("--source-key", type=_FILE, help="Private key of the client certificate.")
@click.option("--delete", is_flag=True, help="Delete keys of the cluster that Redis does not have.")
@connection_options
@output_options
def import_command(
    source: str,
    source_password_file: Path | None,
    source_cacert: Path | None,
    source_cert: Path | None,
    source_key: Path | None,
    delete: bool,
    form: str,
    access: ClusterAccess,
) -> None:
    """Copy all strings from a running Redis, with their TTLs.

    Redis is only read. Without /DATABASE, every database is copied to the one with the same number.
    Run this while your application still uses Redis, and repeat it: only changes are written. Then
    stop the application, run this a last time with --delete, and start the application with the new
    address. --delete is refused if Redis is empty, is part of a Redis Cluster, is a replica whose
    link is not known to be up, or if it loses keys or the connection during the run.

    Exit code 5: everything was copied except the listed keys, which a cluster cannot store.
    """
    copies: list[Copy] = []
    with usage():
        redis, number = _read_url(source)
        if source_password_file is not None:
            redis = replace(redis, password=read_password(source_password_file).encode())
        if redis.tls is not None:
            tls = tls_context(source_cacert, source_cert, source_key) or redis.tls
            redis = replace(redis, tls=tls)
        elif source_cacert or source_cert or source_key:
            raise ConfigError("certificates are for TLS: begin the address with rediss://")
    try:
        asyncio.run(_import(redis, access, number, delete, copies))
    except CommandFailed as error:
        _stop(copies, f"refused: {error}", Refused)
    except Refused as error:
        _stop(copies, error.message, Refused)
    except Unavailable as error:
        _stop(copies, str(error), NotReached)
    except KeyboardInterrupt:
        _stop(copies, "interrupted", Refused)
    show([copy.row() for copy in copies if copy.has_keys or number is not None], form)
    left_out = [(copy, reason) for copy in copies for reason in copy.left_out]
    for copy, reason in left_out:
        example = copy.examples.get(reason, b"").decode(errors="backslashreplace")
        such_as = f", such as {example!r}" if example else ""
        text = f"left out: {copy.left_out[reason]} keys {reason}{such_as}"
        click.echo(f"database {copy.number}: {text}", err=True)
    if left_out:
        raise SystemExit(EXIT_SKIPPED)


def _stop(copies: list[Copy], reason: str, if_nothing: type[click.ClickException]) -> NoReturn:
    """Abort the import: raise ``OutcomeUnknown`` if keys were changed, or else ``if_nothing``."""
    copied = sum(copy.copied + copy.deleted for copy in copies)
    if not copied:
        raise if_nothing(reason)
    raise OutcomeUnknown(f"{reason}; {copied} keys were copied so far: run this again")


def _read_url(text: str) -> tuple[ClusterAccess, int | None]:
    """Return where Redis is, and the database if one is named. Raises ``ConfigError``.

    No message quotes the URL, since any part of a malformed one may belong to the password.
    """
    try:
        url = urlsplit(text if "://" in text else f"redis://{text}")
        if url.scheme not in ("redis", "rediss") or "@" in url.path + url.query + url.fragment:
            raise ValueError
        address = Address.parse(f"{url.hostname or ''}:{url.port or 6379}")
    except ValueError, ConfigError:
        raise ConfigError(
            "this is not a Redis URL: give redis://[USER:PASSWORD@]HOST:PORT, and in a password "
            "write %2F for /, %3F for ?, %23 for # and %5B for ["
        ) from None
    query = parse_qsl(url.query, keep_blank_values=True)
    if url.fragment or any(name != "db" for name, _ in query):
        raise ConfigError("the URL has an option other than db=NUMBER: remove it")
    numbers = {*map(whole, [*filter(None, [url.path.strip("/")]), *(db for _, db in query)])}
    if None in numbers or len(numbers) > 1:
        raise ConfigError("the URL must name at most one database, by its number")
    return ClusterAccess(
        is_redis=True,
        endpoints=(address,),
        tls=context_trusting(None) if url.scheme == "rediss" else None,
        user=unquote_to_bytes(url.username) if url.username else None,
        password=unquote_to_bytes(url.password) if url.password else None,
        tls_option="rediss://",
    ), next(iter(numbers), None)
