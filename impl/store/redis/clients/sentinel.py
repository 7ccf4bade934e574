"""Redis Sentinel emulation, so that unmodified clients can find and follow the leader.

Clients ask a sentinel for the master's address and connect to it. Every node acts as a sentinel: it
reports the leader as the master, and the other members as replicas and sentinels. A node that knows
no reachable leader reports itself, because it forwards commands as soon as there is one. A node
that is partitioned or was removed reports that the master is down, so clients ask the next node.
Clients that subscribe to ``+switch-master`` are notified when the leader changes.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from impl.consensus.config.address import Address
from impl.machine import Failure
from impl.store.data.glob import matches
from impl.store.redis.commands.data import Refused

DEFAULT_NAME = b"mymaster"
"""The master name used in Redis' documentation. It is accepted as well as the cluster's name."""
SWITCH = b"+switch-master"
"""The channel on which a change of the leader is announced."""
SUBSCRIPTION_COST = 100
"""The approximate memory overhead of one subscription, in bytes."""
INVALIDATE = b"__redis__:invalidate"
"""The channel on which a RESP2 client receives invalidations redirected from another client."""
_FIRST = (b"+", b"-", INVALIDATE), (b"+", b"-", b"*", b"?", b"[", b"switch-master")
"""The accepted prefixes of channels and of patterns.

node-redis also subscribes to ``switch-master`` without the sign, which matches no channel.
"""


@dataclass(frozen=True, slots=True)
class Members:
    """One node's view of the members' client addresses."""

    own: Address
    leader: Address | None
    """The address that clients should connect to; ``None`` if this node does not know."""
    everyone: tuple[Address, ...]
    down: frozenset[Address] = frozenset()
    """The members that cannot be reached, or have not been ready for a while."""
    has_quorum: bool = True

    def flags(self, address: Address, role: str) -> str:
        """Return a member's Sentinel flags: its role, with ``s_down`` if it is down."""
        return f"s_down,{role},disconnected" if address in self.down else role


class Sentinel:
    """Builds the replies to SENTINEL, ROLE and INFO replication."""

    def __init__(self, cluster: str, members: Callable[[], Members]) -> None:
        self._names = (cluster.encode(), DEFAULT_NAME)
        self.members = members

    def answer(self, args: list[bytes]) -> object:
        """Handle ``SENTINEL subcommand ...``. The command table has validated the subcommand."""
        match [args[1].upper(), *args[2:]]:
            case [b"GET-MASTER-ADDR-BY-NAME", name]:
                leader = self.members().leader
                return _place(leader) if leader and name in self._names else None
            case [b"MASTERS"]:
                return [self._master(name) for name in dict.fromkeys(self._names)]
            case [b"MASTER", name]:
                self._require_known_name(name)
                if self.members().leader is None:  # only an error makes node-redis move on
                    raise Refused(Failure("ERR", "the master is down: ask the next sentinel"))
                return self._master(name)
            case [b"REPLICAS" | b"SLAVES", name]:
                self._require_known_name(name)
                return self._replicas()
            case [b"SENTINELS", name]:
                self._require_known_name(name)
                members = self.members()
                others = [a for a in members.everyone if a != members.own]
                flagged = [_instance(a, members.flags(a, "sentinel")) for a in others]
                return [{**other, b"voted-leader": b"?"} for other in flagged]
            case [b"CKQUORUM", name]:
                self._require_known_name(name)
                members = self.members()
                usable = len(members.everyone) - len(members.down)
                text = f"{usable} usable Sentinels."
                if not members.has_quorum or 2 * usable <= len(members.everyone):
                    raise Refused(Failure("NOQUORUM", f"{text} They are not a majority."))
                return f"OK {text}"
        return _number(self.members().own)  # MYID

    def role(self) -> list[object]:
        """Handle ROLE. The reply must agree with SENTINEL, because clients compare the two."""
        members = self.members()
        if members.own != members.leader:
            master, state = members.leader or members.own, b"connected"
            if members.leader is None:
                state = b"connect"
            return [b"slave", _place(master)[0], master.port, state, 0]
        others = [a for a in members.everyone if a != members.own and a not in members.down]
        return [b"master", 0, [[*_place(address), b"0"] for address in others]]

    def replication(self) -> dict[str, object]:
        """Return the fields of INFO replication, which agree with ROLE."""
        match self.role():
            case [b"slave", bytes(host), port, state, _]:
                link = "up" if state == b"connected" else "down"
                return {
                    "role": "slave",
                    "master_host": host.decode(),
                    "master_port": port,
                    "master_link_status": link,
                    "slave_read_only": 0,
                    "connected_slaves": 0,
                }
            case [_, _, list(others)]:
                rows = (
                    f"ip={host.decode()},port={port.decode()},state=online,offset=0,lag=0"
                    for host, port, _ in others
                )
                named = {f"slave{number}": row for number, row in enumerate(rows)}
                return {"role": "master", "connected_slaves": len(others), **named}
        raise AssertionError("the reply to ROLE is neither that of a master nor that of a replica")

    def _require_known_name(self, name: bytes) -> None:
        if name not in self._names:
            raise Refused(Failure("ERR", "No such master with that name"))

    def _master(self, name: bytes) -> Mapping[bytes, object]:
        members = self.members()
        others = len(members.everyone) - 1
        role = "master" if members.leader else "master,s_down,o_down"
        return {
            **_instance(members.leader or members.own, role),
            b"name": name,
            b"role-reported": b"master",
            b"config-epoch": b"0",
            b"num-slaves": b"%d" % others,
            b"num-other-sentinels": b"%d" % others,
            b"quorum": b"%d" % (len(members.everyone) // 2 + 1),
        }

    def _replicas(self) -> list[Mapping[bytes, object]]:
        members = self.members()
        host, port = _place(members.leader or members.own)
        return [
            {
                **_instance(address, members.flags(address, "slave")),
                b"role-reported": b"slave",
                b"master-link-status": b"err" if address in members.down else b"ok",
                b"master-host": host,
                b"master-port": port,
                b"slave-priority": b"100",
            }
            for address in members.everyone
            if address != members.leader
        ]

    def switched(self, before: Address, now: Address) -> list[bytes]:
        """Return the messages that announce a leader change, one for each master name."""
        places = b" ".join((*_place(before), *_place(now)))
        return [b"%b %b" % (name, places) for name in dict.fromkeys(self._names)]


def _place(address: Address) -> list[bytes]:
    return [address.host.encode(), b"%d" % address.port]


def _number(address: Address) -> bytes:
    """Return a node's run ID, which only has to differ from those of other nodes."""
    return hashlib.sha1(str(address).encode(), usedforsecurity=False).hexdigest().encode()


def _instance(address: Address, role: str) -> dict[bytes, object]:
    """Return the fields that describe a member in any role."""
    host, port = _place(address)
    return {
        b"name": str(address).encode(),
        b"ip": host,
        b"port": port,
        b"runid": _number(address),
        b"flags": role.encode(),
        b"link-pending-commands": b"0",
        b"link-refcount": b"1",
        b"last-ping-sent": b"0",
        b"last-ok-ping-reply": b"0",
        b"last-ping-reply": b"0",
        b"down-after-milliseconds": b"30000",
    }


class Subscriptions:
    """The channels and patterns that one client subscribes to."""

    def __init__(self) -> None:
        self._channels: dict[bytes, None] = {}
        self._patterns: dict[bytes, None] = {}
        self.size = 0
        """The approximate memory of the subscriptions, in bytes."""

    def counts(self) -> dict[str, object]:
        """Return the subscription counts for CLIENT LIST."""
        return {"sub": len(self._channels), "psub": len(self._patterns)}

    def __len__(self) -> int:
        """Return the number of subscriptions."""
        return len(self._channels) + len(self._patterns)

    def change(self, args: list[bytes]) -> list[list[object]]:
        """Handle (P)SUBSCRIBE or (P)UNSUBSCRIBE; return one reply for each channel or pattern."""
        kind = args[0].lower()
        is_pattern = kind.startswith(b"p")
        of = self._patterns if is_pattern else self._channels
        if kind.endswith(b"unsubscribe"):
            return self._leave(kind, of, args[1:])
        if not all(word.startswith(_FIRST[is_pattern]) for word in args[1:]):
            text = "only Sentinel's channels, such as +switch-master, can be subscribed to"
            raise Refused(Failure("ERR", f"{text}: use XREAD to follow changes of keys"))
        replies: list[list[object]] = []
        for word in args[1:]:
            if word not in of:
                self.size += SUBSCRIPTION_COST + len(word)
            of[word] = None
            replies.append([kind, word, len(self)])
        return replies

    def _leave(self, kind: bytes, of: dict[bytes, None], args: list[bytes]) -> list[list[object]]:
        replies: list[list[object]] = []
        for word in args or list(of):
            if word in of:
                self.size -= SUBSCRIPTION_COST + len(word)
                del of[word]
            replies.append([kind, word, len(self)])
        return replies or [[kind, None, len(self)]]

    def messages(self, channel: bytes, message: object) -> list[list[object]]:
        """Return one push message for each subscription that matches the channel."""
        pushes: list[list[object]] = []
        if channel in self._channels:
            pushes.append([b"message", channel, message])
        patterns = [pattern for pattern in self._patterns if matches(pattern, channel)]
        return pushes + [[b"pmessage", pattern, channel, message] for pattern in patterns]
