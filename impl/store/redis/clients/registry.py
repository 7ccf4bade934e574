"""The registry of a node's clients: CLIENT LIST, KILL, PAUSE and UNBLOCK."""

import asyncio
from collections.abc import Callable, Collection, Sequence

from impl.consensus.node.requests.pending import NotDone
from impl.store.data.database import integer
from impl.store.redis.clients.interfaces import Connection, SessionView
from impl.store.redis.command_actions import Action, Read, Script, Unparsed, Write
from impl.store.redis.commands.data import SYNTAX, Refused, number, shown
from impl.store.redis.commands.syntax import Options

_FIELDS = (
    *("id", "addr", "laddr", "fd", "name", "age", "idle", "flags", "db", "sub", "psub", "ssub"),
    *("multi", "qbuf", "qbuf-free", "argv-mem", "multi-mem", "rbs", "rbp", "obl", "oll", "omem"),
    *("tot-mem", "events", "cmd", "user", "redir", "resp", "lib-name", "lib-ver"),
)
"""The fields of CLIENT LIST, in Redis' order. Fields that a node lacks are 0."""
_TYPES = (b"normal", b"pubsub", b"master", b"replica", b"slave")
_UNBLOCKED = NotDone("client unblocked via CLIENT UNBLOCK", "UNBLOCKED")


class ClientRegistry:
    """All clients of a node."""

    def __init__(
        self, clients: Collection[Connection] = (), now: Callable[[], float] = float
    ) -> None:
        self._clients = clients
        self._now = now
        self.followers: set[Connection] = set()
        """The clients that are notified when the leader changes."""
        self.is_paused = False
        self._stops_reads = False
        self._ends_at = 0.0
        self._end: asyncio.TimerHandle | None = None

    # --- Listing --------------------------------------------------------------------------------

    def info(self, session: SessionView) -> bytes:
        """Handle ``CLIENT INFO``."""
        return self._line(session, self.find(session.identity.number))

    def _line(self, session: SessionView, client: Connection | None) -> bytes:
        fields = session.described() | (client.described(self._now()) if client else {})
        return " ".join(f"{name}={fields.get(name, 0)}" for name in _FIELDS).encode() + b"\n"

    def listed(self, given: Options) -> bytes:
        """Handle ``CLIENT LIST``."""
        if len(given) > 1:
            raise Refused(SYNTAX)
        if any((integer(word) or 0) <= 0 for word in given.get(b"ID", ())):
            raise Refused("Invalid client ID")
        return b"".join(self._line(c.session, c) for c in self._matching(given))

    def _matching(self, given: Options) -> list[Connection]:
        """Return the clients that pass all filters, oldest first."""
        kind = given.get(b"TYPE", [b""])[-1].lower()
        if kind and kind not in _TYPES:
            raise Refused(f"Unknown client type '{shown(kind)}'")
        if (user := given.get(b"USER", [b"default"])[-1]) != b"default":
            raise Refused(f"No such user '{shown(user)}'")
        age_s = number(given.get(b"MAXAGE", [b"0"])[-1])

        def matches(client: Connection) -> bool:
            identity = client.session.identity
            attributes = {
                b"ID": b"%d" % identity.number,
                b"ADDR": identity.address.encode(),
                b"LADDR": identity.local_address.encode(),
            }
            return (
                all(value in given.get(name, [value]) for name, value in attributes.items())
                and kind in (b"", _TYPES[bool(client.session.subscriptions)])
                and self._now() - client.arrived_at >= age_s
            )

        return sorted(filter(matches, self._clients), key=lambda c: c.session.identity.number)

    def find(self, number: int) -> Connection | None:
        """Return the client with an ID."""
        return next((c for c in self._clients if c.session.identity.number == number), None)

    @property
    def sentinel_client_hosts(self) -> set[str]:
        """The hosts from which clients use this node as a sentinel."""
        asking = (c.session.identity for c in self.followers if c.session.is_sentinel_client)
        return {identity.host for identity in asking}

    # --- Killing and unblocking -----------------------------------------------------------------

    def kill(self, args: Sequence[bytes], given: Options, requester: SessionView) -> object:
        """Handle ``CLIENT KILL ip:port``, or its form with filters, which spares the caller."""
        is_old = len(args) == 3
        if any((integer(word) or 0) <= 0 for word in given.get(b"ID", ())):
            raise Refused("client-id should be greater than 0")
        skip_me = given.get(b"SKIPME", [b"no" if is_old else b"yes"])[-1].lower()
        if skip_me not in (b"yes", b"no"):
            raise Refused(SYNTAX)
        targets = self._matching({b"ADDR": [args[2]]} if is_old else given)
        if skip_me == b"yes":
            targets = [client for client in targets if client.session is not requester]
        if is_old and not targets:
            raise Refused("No such client")
        for client in targets:
            if client.session is requester:
                client.close()  # after the reply is sent
            else:
                client.disconnect()
        return "OK" if is_old else len(targets)

    def unblock(self, args: Sequence[bytes]) -> int:
        """Handle ``CLIENT UNBLOCK id [TIMEOUT | ERROR]``, which ends a client's XREAD."""
        wanted, mode = number(args[2]), b"".join(args[3:]).upper() or b"TIMEOUT"
        if mode not in (b"TIMEOUT", b"ERROR"):
            raise Refused("CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
        refusal = _UNBLOCKED if mode == b"ERROR" else None
        client = self.find(wanted)
        return int(client is not None and client.unblock(refusal))

    # --- Pausing --------------------------------------------------------------------------------

    def pause(self, args: Sequence[bytes]) -> str:
        """Handle ``CLIENT PAUSE``. A second pause neither shortens nor weakens the first."""
        mode, timeout_ms = b"".join(args[3:]).upper() or b"ALL", integer(args[2])
        if mode not in (b"WRITE", b"ALL"):
            raise Refused("CLIENT PAUSE mode must be WRITE or ALL")
        if timeout_ms is None:
            raise Refused("timeout is not an integer or out of range")
        if timeout_ms < 0:
            raise Refused("timeout is negative")
        if self._end is not None:
            self._end.cancel()
        loop, now = asyncio.get_running_loop(), self._now()
        self._ends_at = max(self._ends_at, now + min(timeout_ms / 1000, 1e8))
        self._stops_reads |= mode == b"ALL"
        self.is_paused, self._end = True, loop.call_later(self._ends_at - now, self.resume)
        return "OK"

    def stops(self, action: Action | Unparsed) -> bool:
        """Return whether a pause holds this command back."""
        is_change = isinstance(action, Write | Script | Unparsed)
        return self.is_paused and (is_change or (self._stops_reads and isinstance(action, Read)))

    @property
    def waiting(self) -> int:
        """The number of clients that a pause holds back."""
        return sum(client.must_wait for client in self._clients) if self.is_paused else 0

    def resume(self) -> str:
        """Handle ``CLIENT UNPAUSE``."""
        if self._end is not None:
            self._end.cancel()
        if self.is_paused:
            self.is_paused, self._stops_reads, self._ends_at = False, False, 0.0
            for client in self._clients:
                asyncio.get_running_loop().call_soon(client.proceed)
        return "OK"
