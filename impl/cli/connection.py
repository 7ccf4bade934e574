"""What all commands share: reaching a cluster, printing answers, and exit codes.

Exit codes: 0 done; 1 the cluster refused, and nothing was changed; 2 usage; 3 no node or no leader
can be reached, and nothing was changed; 4 the outcome is not known: it may have been done.
"""

from __future__ import annotations

import asyncio
import json
import os
import ssl
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import reduce, wraps
from pathlib import Path
from typing import Any, NoReturn, TypeVar

import click
import hiredis

from impl.client import NOT_DONE
from impl.conditions import printable
from impl.config.address import Address, ConfigError
from impl.config.settings import read_password
from impl.connection import Connection, Word, cause_of, encode, tls_failure

MAX_HOPS = 3
"""How many times a command follows a leader that has changed."""


class Refused(click.ClickException):
    """The cluster refused, with a reason; nothing was changed."""

    exit_code = 1


class NotReached(click.ClickException):
    """No node, or no leader, can be reached; nothing was changed."""

    exit_code = 3

    @classmethod
    def of(cls, causes: list[str]) -> NotReached:
        """No endpoint answers, each for its cause."""
        return cls(f"no endpoint answers ({'; '.join(causes)})")


class OutcomeUnknown(click.ClickException):
    """It may have been done, or may still be done."""

    exit_code = 4


FAILURES: Mapping[str, type[click.ClickException]] = {
    "NOLEADER": NotReached,
    "SHUTDOWN": NotReached,
    "UNKNOWN": OutcomeUnknown,
}
"""The meaning of an error reply by its first word; any other one is a refusal."""


class Unreachable(Exception):
    """A node does not answer; the message has the reason."""


class _NoAnswer(Unreachable):
    """It disconnected or sent an invalid reply."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """How the nodes' client ports are reached."""

    endpoints: tuple[Address, ...]
    tls: ssl.SSLContext | None = None
    has_certificate: bool = False
    user: bytes | None = None
    password: bytes | None = None
    tls_option: str = "--cacert"
    """How somebody asks for TLS."""
    timeout_s: float = 5.0


class Endpoint:
    """A connection to one node, for commands one after another."""

    def __init__(self, access: Access, connection: Connection) -> None:
        self._access = access
        self._connection = connection
        self.address = connection.address

    @classmethod
    async def open(cls, access: Access, address: Address) -> Endpoint:
        """Connect, authenticate, and see that a node answers.

        Raises ``Unreachable``, or ``hiredis.ReplyError`` if the node refuses.
        """
        try:
            async with asyncio.timeout(access.timeout_s):
                connection = await Connection.open(str(address), access.tls)
        except (OSError, TimeoutError) as error:
            raise Unreachable(why_unreachable(error)) from None
        node = cls(access, connection)
        try:
            who = [word for word in (access.user, access.password) if word is not None]
            await node.ask("AUTH" if who else "PING", *who)
        except _NoAnswer:
            connection.close()
            raise Unreachable(
                f"it does not answer as a node does: is this its client port{_doubt(access)}?"
            ) from None
        except BaseException:
            connection.close()
            raise
        return node

    async def ask(self, *words: bytes | str, extra_s: float = 0.0) -> Any:
        """Send one command and wait for its reply; ``extra_s`` beyond the usual timeout.

        Raises ``Unreachable`` if the connection fails, ``hiredis.ReplyError`` for an error reply.
        """
        (reply,) = await self.ask_all([words], extra_s=extra_s)
        if isinstance(reply, hiredis.ReplyError):
            raise reply
        return reply

    async def ask_all(
        self, commands: Sequence[Sequence[Word]], *, extra_s: float = 0.0
    ) -> list[Any]:
        """Send commands at once; their replies, errors too. Raises ``Unreachable``."""
        data = b"".join(encode([_bytes(word) for word in words]) for words in commands)
        try:
            async with asyncio.timeout(self._access.timeout_s + extra_s):
                return await asyncio.gather(*self._connection.request(data, len(commands)))
        except ConnectionResetError:
            raise _NoAnswer("it closed the connection") from None
        except (OSError, TimeoutError) as error:
            raise Unreachable(why_unreachable(error)) from None

    def close(self) -> None:
        self._connection.close()


def _bytes(word: Word) -> bytes:
    return word if isinstance(word, bytes) else os.fsencode(str(word))


def _doubt(access: Access) -> str:
    """Options that may be missing."""
    if access.tls is None:
        return f", and does it want TLS ({access.tls_option})"
    return "" if access.has_certificate else ", and does it want a certificate (--cert and --key)"


def why_unreachable(error: OSError) -> str:
    """The cause in a few words."""
    match error:
        case TimeoutError():
            return "it does not answer in time"
        case ConnectionRefusedError():
            return "connection refused"
        case ssl.SSLCertVerificationError():
            return f"TLS: {error.verify_message}"
        case ssl.SSLError(reason="WRONG_VERSION_NUMBER" | "RECORD_LAYER_FAILURE"):
            return "TLS: it does not speak TLS"
        case ssl.SSLError():
            return tls_failure(error)
        case _:
            return error.strerror or str(error)


async def ask_any(
    access: Access, *words: bytes | str, changes: bool = False, extra_s: float = 0.0
) -> Any:
    """Ask the endpoints in turn until one answers; follow it to the leader if it names one.

    A command that ``changes`` something is sent again only if it was certainly not carried out.
    Ends the process with an exit code if no endpoint answers.
    """
    causes: list[str] = []
    refusals, waiting, hops = [], list(access.endpoints), MAX_HOPS
    while node := await open_next(access, waiting, causes):
        try:
            return await node.ask(*words, extra_s=extra_s)
        except Unreachable as error:
            if changes:
                text = f"{node.address}: {error}; whether it was done is not known"
                raise OutcomeUnknown(text) from None
            causes.append(f"{node.address}: {error}")
        except hiredis.ReplyError as error:
            text = cause_of(str(error))
            code, _, leader = text.partition(" ")
            if code in NOT_DONE:
                refusals.append(text)
            elif code != "NOTLEADER" or not hops:
                raise_refusal(text)
            else:
                hops -= 1
                waiting.insert(0, Address.parse(leader))
        finally:
            node.close()
    if refusals:
        raise_refusal(refusals[0])
    raise NotReached.of(causes)


async def open_next(access: Access, waiting: list[Address], causes: list[str]) -> Endpoint | None:
    """The first of the ``waiting`` that answers. Why those before it do not goes to ``causes``."""
    while waiting:
        address = waiting.pop(0)
        try:
            return await Endpoint.open(access, address)
        except Unreachable as error:
            causes.append(f"{address}: {error}")
        except hiredis.ReplyError as error:
            raise_refusal(str(error))
    return None


async def ask_one(access: Access, address: Address, *words: str, extra_s: float = 0.0) -> Any:
    """The JSON with which one node answers, or in words why it does not."""
    try:
        with closing(await Endpoint.open(access, address)) as node:
            return json.loads(await node.ask(*words, extra_s=extra_s))
    except (Unreachable, hiredis.ReplyError) as error:
        return str(error)


def raise_refusal(text: str) -> NoReturn:
    """End the process as the error reply requires."""
    text = cause_of(text)
    word, _, rest = text.partition(" ")
    if word == "NOAUTH":
        text += " Give --password-file."
    raise FAILURES.get(word, Refused)(rest if word in ("ERR", "REFUSED") else text)


# --- How answers are shown ----------------------------------------------------------------------

Row = Mapping[str, object]


def show(rows: Sequence[Row], form: str) -> None:
    """Print rows of equal keys as ``table``, ``json``, or ``simple`` (tabs, no header)."""
    if form == "json":
        click.echo(json.dumps(rows, indent=2))
        return
    cells = [[_cell(value) for value in row.values()] for row in rows]
    if form == "simple":
        for line in cells:
            click.echo("\t".join(line))
        return
    if not rows:
        click.echo("(none)")
        return
    table = [[name.replace("_", " ") for name in rows[0]], *cells]
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    for line in table:
        click.echo("  ".join(c.ljust(w) for c, w in zip(line, widths, strict=True)).rstrip())


def _cell(value: object) -> str:
    match value:
        case None:
            return "-"
        case bool():
            return "yes" if value else "no"
        case float():
            return f"{value:.2f}" if value < 10 else f"{value:.1f}"
        case list() | tuple():
            return ",".join(map(str, value)) or "-"
        case _:
            return printable(str(value))


# --- Options that commands share ----------------------------------------------------------------

Command = TypeVar("Command", bound=Callable[..., object])


def reaches_cluster(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options for reaching a cluster, which the command gets as ``access``."""

    @wraps(command)
    def with_access(
        *,
        endpoints: str,
        tls_cacert: Path | None,
        tls_cert: Path | None,
        tls_key: Path | None,
        tls_password_file: Path | None,
        timeout: float,
        **others: object,
    ) -> None:
        with usage():
            access = Access(
                endpoints=tuple(Address.parse(part.strip()) for part in endpoints.split(",")),
                tls=tls_context(tls_cacert, tls_cert, tls_key),
                has_certificate=tls_cert is not None,
                password=read_password(tls_password_file).encode() if tls_password_file else None,
                timeout_s=timeout,
            )
        command(access=access, **others)

    return reduce(lambda found, option: option(found), reversed(_ACCESS), with_access)


@contextmanager
def usage(of: str = "") -> Iterator[None]:
    """End the command with exit code 2 if an argument does not fit."""
    try:
        yield
    except (ConfigError, ValueError) as error:
        raise click.UsageError(f"{of}: {error}" if of else str(error)) from None


def shows_rows(command: Command) -> Command:
    """Add ``-w``, which the command gets as ``form``."""
    return click.option(
        "-w",
        "--write-out",
        "form",
        type=click.Choice(["table", "json", "simple"]),
        default="table",
        show_default=True,
        help="How the answer is shown.",
    )(command)


def _file_option(name: str, what: str) -> Callable[[Any], Any]:
    kind = click.Path(exists=True, dir_okay=False, path_type=Path)
    known = name.replace("-", "_")
    variable = f"RAFTCTL_{known.upper()}"  # the argument of a command may be called key, too
    return click.option(f"--{name}", f"tls_{known}", type=kind, envvar=variable, help=what)


_ACCESS: tuple[Callable[[Any], Any], ...] = (
    click.option(
        "--endpoints",
        default="127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003",
        show_default=True,
        envvar="RAFTCTL_ENDPOINTS",
        show_envvar=True,
        help="Client addresses of some nodes, HOST:PORT,...",
    ),
    _file_option("cacert", "Use TLS; trust this CA."),
    _file_option("cert", "Certificate to show."),
    _file_option("key", "Its private key."),
    _file_option("password-file", "Password for AUTH."),
    click.option(
        "--timeout",
        type=click.FloatRange(min=0, min_open=True),
        default=8.0,
        show_default=True,
        help="Seconds to wait for an answer; a node gives its own after 5.",
    ),
)


def tls_context(cacert: Path | None, cert: Path | None, key: Path | None) -> ssl.SSLContext | None:
    """The TLS context, or ``None`` without TLS options. Raises ``ConfigError``."""
    if (cert is None) != (key is None):
        raise ConfigError("--cert and --key belong together: give both or none")
    if cacert is None and cert is None:
        return None
    try:
        context = ssl.create_default_context(cafile=cacert)
    except OSError:
        raise ConfigError(f"--cacert: there is no certificate in {cacert}") from None
    try:
        if cert is not None:
            context.load_cert_chain(cert, key)
    except OSError:
        raise ConfigError(f"--cert {cert} and --key {key} are no certificate and its key") from None
    return context
