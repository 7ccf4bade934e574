"""CLIENT TRACKING: invalidations for clients that cache values.

A client is sent all changed keys that have one of its prefixes, as with Redis' ``BCAST``, whether
it has read them or not. An invalidation too many costs it a cache miss and nothing more.

**Order.** A value must reach the client before its invalidation does. Reads are evaluated when
their replies are written, so they keep this order by themselves. The results of writes and scripts
are older than their replies: while these run, the client's invalidations are held back.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from impl.machine import Failure, Result
from impl.node.requests import NotDone, Unknown
from impl.redis.command_actions import pack
from impl.redis.commands.data import Refused, number
from impl.redis.commands.syntax import Options
from impl.redis.replies import encode
from impl.redis.sentinel import INVALIDATE
from impl.store.revisions import MAX_EVENTS, Event

if TYPE_CHECKING:
    from impl.redis.connection import Client
    from impl.redis.listener import ClientListener

MODES = (b"BCAST", b"OPTIN", b"OPTOUT")
REVISION = pack(("revision",))


@dataclass(frozen=True, slots=True)
class Tracking:
    """The tracking options of a connection."""

    flags: tuple[bytes, ...]
    prefixes: tuple[bytes, ...]
    redirect: int
    """The ID of the client that is sent the invalidations; 0 for this one."""


def enabled(before: Tracking | None, given: Options) -> Tracking:
    """Return the options after ``CLIENT TRACKING ON``, which adds prefixes. Raise ``Refused``."""
    modes, problem = [mode for mode in MODES if mode in given], ""
    if b"PREFIX" in given and b"BCAST" not in given:
        problem = "PREFIX option requires BCAST mode to be enabled"
    elif len(modes) > 1:
        problem = "only one of BCAST, OPTIN and OPTOUT can be given"
    elif before is not None and (b"BCAST" in before.flags) != (b"BCAST" in given):
        problem = "turn tracking off before you switch BCAST on or off"
    if problem:
        raise Refused(Failure("ERR", problem))
    prefixes = *(before.prefixes if before else ()), *given.get(b"PREFIX", [b""])
    flags = tuple(flag for flag in (*MODES, b"NOLOOP") if flag in given)
    return Tracking(flags, (*dict.fromkeys(prefixes),), number(given.get(b"REDIRECT", [b"0"])[-1]))


class Tracker:
    """Sends the invalidations of one connection, in order with its replies."""

    def __init__(self, listener: ClientListener, client: Client) -> None:
        self._listener = listener
        self._client = client
        self._target: Client | None = client
        self._held: list[tuple[int, bytes]] | None = None
        """The revisions and keys of delayed invalidations; ``None`` if they are sent immediately.
        """
        self._holds_all = False

    def invalidate(self, events: Sequence[Event] | None) -> None:
        """Invalidate the keys of these changes; all keys, for ``None``."""
        if (tracking := self._client.session.tracking) is None:
            return
        changes = [(e.revision, e.key) for e in events or () if e.key.startswith(tracking.prefixes)]
        if events is None or len(self._held or ()) > MAX_EVENTS:
            self._send(None)
            if self._held is not None:
                self._held, self._holds_all = [], True
        elif self._held is None:
            self._send([key for _, key in changes])
        else:
            self._held += changes

    def hold(self) -> None:
        """Buffer this client's cache invalidations until ``release`` is called."""
        self._held = []

    def release(self) -> None:
        """Send what was held back, now that the replies are written."""
        held, holds_all = self._held or (), self._holds_all
        self._held, self._holds_all = None, False
        self._send(None if holds_all else [key for _, key in held])

    def enclose(self, commands: Sequence[bytes]) -> list[bytes]:
        """Hold back cache invalidations, and put a read of the revision around the commands.

        Their outcome goes to ``answer`` or ``fail``. The revisions show which changes came before
        the commands, and which are their own.
        """
        self.hold()
        return [REVISION, *commands, REVISION]

    def answer(self, results: Sequence[Result]) -> None:
        """Reply to a client with CLIENT TRACKING, after the invalidations that precede its writes.

        A follower first waits until it has applied those writes itself.
        """
        before, after = cast(int, results[0]), cast(int, results[-1])

        def reply(_: object = None) -> None:
            held, tracking = self._held or [], self._client.session.tracking
            self._send([key for revision, key in held if revision <= before])
            seen = after if tracking and b"NOLOOP" in tracking.flags else before
            self._held = [change for change in held if change[0] > seen]
            self._client.answer(results[1:-1])

        if cast(int, self._listener.query(("revision",))) >= after:
            reply()
        else:
            self._listener.node.read((), reply, awaits_tick=False)

    def fail(self, outcome: NotDone | Unknown) -> None:
        """Pass a failure on to the client."""
        self._client.fail(outcome)

    def _send(self, keys: list[bytes] | None) -> None:
        client, tracking = self._client, self._client.session.tracking
        if tracking is None or keys == []:
            return
        wanted = tracking.redirect or client.session.identity.number
        if self._target is not None and self._target.session.identity.number == wanted:
            target: Client | None = self._target
        else:
            target = self._target = self._listener.registry.find(wanted)
        keys = keys and [*dict.fromkeys(keys)]
        if target is None:
            is_sent = False
        elif target.session.identity.protocol == 3:
            is_sent = target.push(_pushed(b"invalidate", keys))
        else:
            is_sent = target.push(target.session.announcement(INVALIDATE, keys))
        if not is_sent and client.session.identity.protocol == 3:
            client.push(_pushed(b"tracking-redir-broken", tracking.redirect))


def _pushed(kind: bytes, content: object) -> bytes:
    return b">2\r\n" + encode(kind) + encode(content, 3)
