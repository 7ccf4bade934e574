"""``python -m impl import``: from a running Redis into a cluster, as often as it takes.

Whatever is sent twice does no harm, so it is sent until it is answered. A value is written only if
the cluster has another one: the last run, while the program stands still, takes little time.
"""

from __future__ import annotations

import asyncio
import ssl
import sys
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NoReturn
from urllib.parse import unquote, urlsplit

import click
import hiredis

from impl.cli.connection import (
    Access,
    Endpoint,
    NotReached,
    OutcomeUnknown,
    Refused,
    Row,
    Unreachable,
    reaches_cluster,
    show,
    shows_rows,
    tls_context,
    usage,
)
from impl.client import NOT_DONE
from impl.config.address import Address, ConfigError, whole
from impl.config.settings import read_password
from impl.connection import Word, cause_of
from impl.store.database import MAX_VALUE_BYTES
from impl.store.store import DATABASES

KEYS_AT_ONCE = 500
BYTES_AT_ONCE = 4 << 20
"""Of values that are under way together."""
AWAY_S = 60.0
"""How long Redis or the cluster may be away."""
SAME_TIME_MS = 2_000
"""Keys that expire so shortly one after the other are taken for equal."""
LEFT_OUT = 5
"""The exit code if there are keys that a cluster cannot have."""


@dataclass(slots=True)
class Place:
    """One database of Redis or of the cluster."""

    name: str
    access: Access
    database: int
    node: Endpoint | None = None
    was_reached: bool = False

    async def ask(self, commands: Sequence[tuple[Word, ...]], may_be: str = "-") -> list[Any]:
        """The replies to commands, all of which may be carried out more than once.

        Raises ``hiredis.ReplyError``, unless the error ``may_be`` one with this code.
        """
        deadline = time.monotonic() + AWAY_S
        while commands:
            try:
                if self.node is None:
                    await self._open()
                assert self.node is not None, "it is open"
                replies = await self.node.ask_all(commands, extra_s=AWAY_S)
                errors = [reply for reply in replies if isinstance(reply, hiredis.ReplyError)]
                wrong = [error for error in errors if not str(error).startswith(may_be)]
                if not wrong:
                    return replies
                problem = cause_of(str(wrong[0]))
                if problem.partition(" ")[0] not in NOT_DONE | {"UNKNOWN"}:
                    raise wrong[0]
            except Unreachable as error:
                problem = str(error)
            self.close()
            if not self.was_reached or time.monotonic() > deadline:
                raise Unreachable(f"{self.name}: {problem}")
            await asyncio.sleep(0.2)
        return []

    async def _open(self) -> None:
        """Connect to an endpoint. Raises ``hiredis.ReplyError`` if there is no such database."""
        problems = []
        for address in self.access.endpoints:
            try:
                self.node = await Endpoint.open(self.access, address)
                if self.database:
                    await self.node.ask("SELECT", str(self.database))
                self.was_reached = True
                return
            except Unreachable as error:
                problems.append(f"{address}: {error}")
                self.close()
        raise Unreachable("; ".join(problems))

    def close(self) -> None:
        """End the connection."""
        if self.node is not None:
            self.node.close()
        self.node = None


@dataclass(slots=True)
class Copy:
    """From one database to that with the same number."""

    redis: Place
    store: Place
    copied: int = 0
    unchanged: int = 0
    deleted: int = 0
    left_out: Counter[str] = field(default_factory=Counter)
    """How many keys, by the reason."""
    examples: dict[str, bytes] = field(default_factory=dict)

    async def run(self, size: int, deletes: bool) -> None:
        """Copy all strings; then delete what Redis does not have, if that is wanted."""
        label = f"database {self.redis.database}"
        with click.progressbar(length=size, label=label, file=sys.stderr) as bar:
            async for keys in _scan(self.redis):
                await self._take(keys)
                bar.update(len(keys))
        if deletes:
            async for keys in _scan(self.store):
                types = await self.redis.ask([("TYPE", key) for key in keys])
                gone = [key for key, kind in zip(keys, types, strict=True) if kind != b"string"]
                if gone:
                    (count,) = await self.store.ask([("DEL", *gone)])
                    self.deleted += count

    async def _take(self, keys: list[bytes]) -> None:
        looks = [look for key in keys for look in (("TYPE", key), ("STRLEN", key))]
        found = await self.redis.ask(looks, "WRONGTYPE")
        strings, size = list[bytes](), 0
        for key, kind, length in zip(keys, found[::2], found[1::2], strict=True):
            if isinstance(length, hiredis.ReplyError):
                self._leave_out(key, f"of type {kind.decode()}")
            elif length > MAX_VALUE_BYTES:
                self._leave_out(key, f"longer than {MAX_VALUE_BYTES} bytes")
            else:
                strings.append(key)
                size += length
                if size > BYTES_AT_ONCE:
                    await self._copy(strings)
                    strings, size = [], 0
        await self._copy(strings)

    async def _copy(self, keys: list[bytes]) -> None:
        looks = [look for key in keys for look in (("GET", key), ("PTTL", key))]
        began = time.monotonic()
        theirs, ours = await self.redis.ask(looks, "WRONGTYPE"), await self.store.ask(looks)
        passed_ms = round(1000 * (time.monotonic() - began))
        sets: list[tuple[Any, ...]] = []
        for place, key in enumerate(keys):
            value, left_ms = theirs[2 * place : 2 * place + 2]
            there, there_ms = ours[2 * place : 2 * place + 2]
            if not isinstance(value, bytes) or left_ms == -2 or 0 <= left_ms <= passed_ms:
                continue  # it has expired, or is no string any more
            is_near = abs(left_ms - there_ms) < SAME_TIME_MS + passed_ms
            if value == there and (left_ms < 0) == (there_ms < 0) and is_near:
                self.unchanged += 1
            else:
                lasts = ("PX", left_ms - passed_ms) if left_ms >= 0 else ()
                sets.append(("SET", key, value, *lasts))
        for (_, key, *_), reply in zip(sets, await self.store.ask(sets, "ERR"), strict=True):
            if isinstance(reply, hiredis.ReplyError):
                self._leave_out(key, f"refused: {reply}")
            else:
                self.copied += 1

    def _leave_out(self, key: bytes, reason: str) -> None:
        self.left_out[reason] += 1
        self.examples.setdefault(reason, key)

    @property
    def has_keys(self) -> bool:
        """Was there anything to do?"""
        return bool(self.copied or self.unchanged or self.deleted or self.left_out)

    def row(self) -> Row:
        """What was done."""
        return {
            "database": self.redis.database,
            "copied": self.copied,
            "unchanged": self.unchanged,
            "deleted": self.deleted,
            "left_out": self.left_out.total(),
        }


async def _scan(place: Place) -> Any:
    """All keys, many at once."""
    cursor = b"0"
    while True:
        ((cursor, keys),) = await place.ask([("SCAN", cursor, "COUNT", KEYS_AT_ONCE)])
        if keys:
            yield keys
        if cursor == b"0":
            return


async def _import(
    source: Access, target: Access, number: int | None, deletes: bool, copies: list[Copy]
) -> None:
    """Copy one database, or all that Redis has; ``copies`` tell how far this is."""
    for database in range(1 << 16) if number is None else (number,):
        copy = Copy(Place("Redis", source, database), Place("the cluster", target, database))
        try:
            (size,) = await copy.redis.ask([("DBSIZE",)])
            if database < DATABASES:
                copies.append(copy)
                if size or deletes:
                    await copy.run(size, deletes)
            elif size:
                copies.append(copy)
                copy.left_out[f"in a database beyond {DATABASES - 1}"] += size
        except hiredis.ReplyError:
            if copy.redis.was_reached or number is not None or not database:
                raise
            return  # there is no such database
        finally:
            copy.redis.close()
            copy.store.close()


_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command("import")
@click.argument("source", metavar="redis[s]://[USER:PASSWORD@]HOST:PORT[/DATABASE]")
@click.option("--source-password-file", type=_FILE, help="Redis' password, if not in the URL.")
@click.option("--source-cacert", type=_FILE, help="For rediss: trust this CA.")
@click.option("--source-cert", type=_FILE, help="For rediss: certificate to show.")
@click.option("--source-key", type=_FILE, help="Its private key.")
@click.option("--delete", is_flag=True, help="Delete keys of the cluster that Redis does not have.")
@reaches_cluster
@shows_rows
def import_command(
    source: str,
    source_password_file: Path | None,
    source_cacert: Path | None,
    source_cert: Path | None,
    source_key: Path | None,
    delete: bool,
    form: str,
    access: Access,
) -> None:
    """Copy all strings from a running Redis, with the time that they have left.

    Redis is only read. Without /DATABASE all databases are copied, each to that with its number.
    Run it while the program still uses Redis, and again: only what has changed is written. Then
    stop the program, run it a last time with --delete, and start the program with the new address.

    Exit code 5: all is copied but the keys that are listed, which a cluster cannot have.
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
    except hiredis.ReplyError as error:
        _stop(copies, f"refused: {error}", Refused)
    except Unreachable as error:
        _stop(copies, str(error), NotReached)
    except KeyboardInterrupt:
        _stop(copies, "interrupted", Refused)
    show([copy.row() for copy in copies if copy.has_keys or number is not None], form)
    left_out = [(copy, reason) for copy in copies for reason in copy.left_out]
    for copy, reason in left_out:
        example = copy.examples.get(reason, b"").decode(errors="backslashreplace")
        such_as = f", such as {example!r}" if example else ""
        text = f"left out: {copy.left_out[reason]} keys {reason}{such_as}"
        click.echo(f"database {copy.redis.database}: {text}", err=True)
    if left_out:
        raise SystemExit(LEFT_OUT)


def _stop(copies: list[Copy], reason: str, if_nothing: type[click.ClickException]) -> NoReturn:
    """End the command before all is copied."""
    copied = sum(copy.copied + copy.deleted for copy in copies)
    if not copied:
        raise if_nothing(reason)
    raise OutcomeUnknown(f"{reason}; {copied} keys were copied so far: run this again")


def _read_url(text: str) -> tuple[Access, int | None]:
    """Where Redis is, and the database if one is named. Raises ``ValueError``."""
    url = urlsplit(text if "://" in text else f"redis://{text}")
    database = url.path.strip("/")
    if url.scheme not in ("redis", "rediss") or not url.hostname:
        raise ConfigError(
            f"{url.scheme}://{url.hostname or ''} is no Redis: give redis://HOST:PORT"
        )
    if database and whole(database) is None:
        raise ConfigError(f"{database!r} is no number of a database")
    return Access(
        endpoints=(Address(url.hostname, url.port or 6379),),
        tls=ssl.create_default_context() if url.scheme == "rediss" else None,
        user=unquote(url.username).encode() if url.username else None,
        password=unquote(url.password).encode() if url.password else None,
        tls_option="rediss://",
    ), int(database) if database else None
