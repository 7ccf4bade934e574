"""Redis Sentinel emulation, so that unmodified clients can find and follow the leader.

Clients ask a sentinel for the master's address and connect to it. Every node acts as a sentinel: it
reports the leader as the master, and the other members as replicas and sentinels. A node that knows
no reachable leader reports itself, because it forwards commands as soon as there is one. A node
that is partitioned or was removed reports that the master is down, so clients ask the next node.
Clients that subscribe to ``+switch-master`` are notified when the leader changes.
"""

import hashlib
from collections.abc import Callable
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

    @property
    def master(self) -> Address:
        """The address that is reported as the master's."""
        return self.leader or self.own

    @property
    def others_up(self) -> list[Address]:
        """The other members that are not down."""
        return [a for a in self.everyone if a != self.own and a not in self.down]

    def flags(self, address: Address, role: str) -> str:
        """Return a member's Sentinel flags: its role, with ``s_down`` if it is down."""
        return f"s_down,{role},disconnected" if address in self.down else role


class Sentinel:
    """Builds the replies to SENTINEL, ROLE and INFO replication."""

    def __init__(self, cluster: str, members: Callable[[], Members]) -> None:
        self._names = tuple(dict.fromkeys((cluster.encode(), DEFAULT_NAME)))
        self.members = members

    def answer(self, args: list[bytes]) -> object:
        """Handle ``SENTINEL subcommand ...``. The command table has validated the subcommand."""
        subcommand, members = args[1].upper(), self.members()
        if subcommand == b"GET-MASTER-ADDR-BY-NAME":
            return _place(members.leader) if members.leader and args[2] in self._names else None
        if len(args) > 2 and args[2] not in self._names:
            raise Refused("No such master with that name")
        match subcommand:
            case b"MASTERS":
                return [_master(members, name) for name in self._names]
            case b"MASTER":
                if members.leader is None:  # only an error makes node-redis move on
                    raise Refused("the master is down: ask the next sentinel")
                return _master(members, args[2])
            case b"REPLICAS" | b"SLAVES":
                return [_replica(members, a) for a in members.everyone if a != members.leader]
            case b"SENTINELS":
                others = [a for a in members.everyone if a != members.own]
                flagged = [_instance(a, members.flags(a, "sentinel")) for a in others]
                return [{**other, b"voted-leader": b"?"} for other in flagged]
            case b"CKQUORUM":
                usable = len(members.everyone) - len(members.down)
                text = f"{usable} usable Sentinels."
                if not members.has_quorum or 2 * usable <= len(members.everyone):
                    raise Refused(Failure("NOQUORUM", f"{text} They are not a majority."))
                return f"OK {text}"
        return _number(members.own)  # MYID

    def role(self) -> list[object]:
        """Handle ROLE. The reply must agree with SENTINEL, because clients compare the two."""
        members = self.members()
        if members.own == members.leader:
            return [b"master", 0, [[*_place(address), b"0"] for address in members.others_up]]
        state = b"connected" if members.leader else b"connect"
        return [b"slave", members.master.host.encode(), members.master.port, state, 0]

    def replication(self) -> dict[str, object]:
        """Return the fields of INFO replication, which agree with ROLE."""
        members = self.members()
        if members.own == members.leader:
            rows = {
                f"slave{number}": f"ip={each.host},port={each.port},state=online,offset=0,lag=0"
                for number, each in enumerate(members.others_up)
            }
            return {"role": "master", "connected_slaves": len(rows), **rows}
        return {
            "role": "slave",
            "master_host": members.master.host,
            "master_port": members.master.port,
            "master_link_status": "up" if members.leader else "down",
            "slave_read_only": 0,
            "connected_slaves": 0,
        }

    def switched(self, before: Address, now: Address) -> list[bytes]:
        """Return the messages that announce a leader change, one for each master name."""
        places = b" ".join((*_place(before), *_place(now)))
        return [b"%b %b" % (name, places) for name in self._names]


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


def _master(members: Members, name: bytes) -> dict[bytes, object]:
    others = len(members.everyone) - 1
    return {
        **_instance(members.master, "master" if members.leader else "master,s_down,o_down"),
        b"name": name,
        b"role-reported": b"master",
        b"config-epoch": b"0",
        b"num-slaves": b"%d" % others,
        b"num-other-sentinels": b"%d" % others,
        b"quorum": b"%d" % (len(members.everyone) // 2 + 1),
    }


def _replica(members: Members, address: Address) -> dict[bytes, object]:
    host, port = _place(members.master)
    return {
        **_instance(address, members.flags(address, "slave")),
        b"role-reported": b"slave",
        b"master-link-status": b"err" if address in members.down else b"ok",
        b"master-host": host,
        b"master-port": port,
        b"slave-priority": b"100",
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
        is_leaving = kind.endswith(b"unsubscribe")
        if not is_leaving and not all(word.startswith(_FIRST[is_pattern]) for word in args[1:]):
            text = "only Sentinel's channels, such as +switch-master, can be subscribed to"
            raise Refused(f"{text}: use XREAD to follow changes of keys")
        replies: list[list[object]] = []
        for word in args[1:] or list(of):
            if is_leaving and word in of:
                del of[word]
                self.size -= SUBSCRIPTION_COST + len(word)
            elif not is_leaving and word not in of:
                of[word] = None
                self.size += SUBSCRIPTION_COST + len(word)
            replies.append([kind, word, len(self)])
        return replies or [[kind, None, len(self)]]

    def messages(self, channel: bytes, message: object) -> list[list[object]]:
        """Return one push message for each subscription that matches the channel."""
        pushes: list[list[object]] = []
        if channel in self._channels:
            pushes.append([b"message", channel, message])
        patterns = [pattern for pattern in self._patterns if matches(pattern, channel)]
        return pushes + [[b"pmessage", pattern, channel, message] for pattern in patterns]
