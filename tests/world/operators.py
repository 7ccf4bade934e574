"""What whoever operates a cluster does: sets it up, replaces and moves members."""

from __future__ import annotations

import asyncio
from itertools import count

from spec.identity import numbers_in
from spec.state import Leader, ServerId
from tests.soak.faults import ask
from tests.world.disk import Disks
from tests.world.network import NetworkLoop
from tests.world.servers import Node

PATIENCE_S = 60.0
"""So long a change takes at most, whatever happens meanwhile."""
PAUSE_S = 0.5


class Operator:
    """Has the nodes, which may become others, and the ports that clients know."""

    def __init__(
        self, loop: NetworkLoop, disks: Disks, size: int, snapshot_entries: int = 60
    ) -> None:
        self.loop = loop
        self._disks = disks
        self._snapshot_entries = snapshot_entries
        self._addresses = (f"127.0.0.1:{port}" for port in count(8001))
        self._places = {member: next(self._addresses) for member in range(1, size + 1)}
        """Where each member is reached by others."""
        self.nodes = [self._node(member) for member in self._places]
        self.ports = [node.clients for node in self.nodes]
        self._unknown = count(6001)
        """Ports that no client knows."""
        self.coming: set[Node] = set()
        """Those that are no members yet."""
        self.wiping = asyncio.Lock()
        """A cluster survives that one disk is lost at a time."""

    def _node(self, member: int, *, clients: int = 0, joins: bool = False) -> Node:
        disks, places = self._disks, self._members()
        node = Node(self.loop, member, places, disks.root, disks, clients=clients, joins=joins)
        node.flags["snapshot_entries"] = str(self._snapshot_entries)
        return node

    def _members(self) -> str:
        return ",".join(f"{member}={place}" for member, place in self._places.items())

    def by_role(self) -> list[Node]:
        """The nodes, the leader first."""
        return sorted(self.nodes, key=lambda node: not node.server.node.leads)

    async def transfer(self, to: Node) -> None:
        """Ask for another leader; it may refuse."""
        await self._tell("TRANSFER", str(to.member))

    def move(self, node: Node) -> None:
        """Give a node that is stopped another address, which only its own settings have."""
        self._places[node.member] = next(self._addresses)
        node.flags["members"] = self._members()

    def twin(self, node: Node) -> Node:
        """Another machine with the same settings, but for the addresses."""
        before, self._places[node.member] = self._places[node.member], next(self._addresses)
        twin = self._node(node.member, clients=next(self._unknown))
        self._places[node.member] = before
        return twin

    def prepare(self, member: int, *, joins: bool = True) -> Node:
        """Return a new node that is not started yet."""
        self._places[member] = f"127.0.0.1:{8000 + member}"
        node = self._node(member, joins=joins)
        self.nodes.append(node)
        return node

    async def replace(self, old: Node) -> None:
        """Let a new node take the place of one. Raises ``AssertionError`` if that cannot be."""
        member = max(self._places) + 1
        self._places[member] = next(self._addresses)
        new = self._node(member, joins=True)
        self.nodes.append(new)
        self.ports.append(new.clients)
        self.coming.add(new)
        new.start()
        change = "MEMBER", "REPLACE", str(old.member), f"{member}={self._places[member]}"
        deadline, said = self.loop.time() + PATIENCE_S, list[object]()
        while not self._is_done(old, new):
            assert self.loop.time() < deadline, f"{old} cannot be replaced by {new}: {said}"
            said = await self._tell(*change)
            await asyncio.sleep(PAUSE_S)
        self.coming.remove(new)
        self.nodes.remove(old)
        self.ports.remove(old.clients)
        del self._places[old.member]
        await old.stop()

    def _is_done(self, old: Node, new: Node) -> bool:
        who = self._members_now()
        return ServerId(new.member) in who and ServerId(old.member) not in who

    def _members_now(self) -> tuple[ServerId, ...]:
        """As the leader of the latest term says; none while they change."""
        servers = [node.server.node.server for node in self.nodes if node.task]
        leaders = [server for server in servers if isinstance(server.role, Leader)]
        if not leaders:
            return ()
        found = max(leaders, key=lambda server: server.current_term).configuration
        return () if found.new is not None else numbers_in(found)

    async def recover(self, node: Node) -> None:
        """A node without its data comes back by itself. Raises ``AssertionError``: it does not."""
        deadline = self.loop.time() + PATIENCE_S
        while not self._is_well(node):
            assert self.loop.time() < deadline, f"{node} does not come back without its data"
            told = node.problems().get("lost-data") if node.task else None
            if told and "or with an empty one" in told.text:
                node.kill()
                node.wipe()
                node.start()
            await asyncio.sleep(PAUSE_S)

    def _is_well(self, node: Node) -> bool:
        """Is it a member, and has all that was committed?"""
        applied = [other.server.node.applied_index for other in self.nodes if other.task]
        is_member = ServerId(node.member) in self._members_now()
        is_well = bool(node.task) and "lost-data" not in node.problems()
        return is_well and is_member and node.server.node.applied_index == max(applied)

    async def _tell(self, *words: str) -> list[object]:
        """Ask all nodes: only one leads."""
        return [await ask(node, "RAFT", *words) for node in self.nodes if node.task]
