"""Drive a cluster by chance: through elections and commands that reach only some of the nodes.

Single events at random seldom commit anything. So in each step one node begins something within a
group, and all other messages are delayed. Each run has its own rates, so some lack a whole fault.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from random import Random

from model_check.raft.foreign_node.cluster import Cluster, Packet
from model_check.raft.foreign_node.host import HEARTBEAT, PROPOSE, RESTART, TIMEOUT

ALL_HOPS, FEW_HOPS = 12, (1, 1, 2, 3)
"""After so many hops, the remaining messages of a step are delayed."""
LATE = 8
"""About so many old messages arrive in a row."""


class Faults:
    """The network, the timers, the clients and the crashes of one run."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self._cluster, self._random = cluster, Random(seed)
        pick, host = self._random.choice, cluster.hosts["S1"]
        self._weights = {
            self._elect: pick([0.3, 3, 4, 8]),
            self._write: 3,
            self._beat: pick([1, 3]),
            self._restart: pick([0, 1]),
            self._read: 3 * host.has_reads,
            self._act: 3 * bool(host.extra_actions),
        }
        self._minorities, self._interruptions = pick([0.2, 0.5, 0.7]), pick([0.1, 0.3])
        self._echoes, self._mutes = pick([0, 0.2, 0.5]), pick([0, 0.5])
        self._changes, crashes = pick([0.2, 1]), pick([0, 0, 0.2])
        self._order = [*cluster.names]
        """The last ones are the hardest to reach."""
        self._former_leaders: list[str] = []
        cluster.crash_point = lambda: self._random.randrange(60) if self._chance(crashes) else None

    def step(self, seed: int) -> None:
        """Take one step of any kind. It depends on this seed and all earlier ones."""
        self._random.seed(self._random.getrandbits(64) + seed)
        if self._chance(self._changes):
            self._random.shuffle(self._order)
        (step,) = self._random.choices([*self._weights], [*self._weights.values()])
        (step if self._cluster.leaders(self._order) else self._elect)()

    def end(self) -> None:
        """End the faults. Often only a bare majority is up at first, perhaps without a leader."""
        cluster = self._cluster
        if self._chance(0.6):
            for leader in cluster.leaders(cluster.names) if self._chance(0.7) else ():
                cluster.give(leader, RESTART)
            cluster.recover(sorted(self._order[len(self._order) - len(self._order) // 2 - 1 :]))
        cluster.recover(cluster.names)

    def _elect(self) -> None:
        """Let a node start elections, and then its neighbours, until one wins."""
        cluster, old = self._cluster, self._cluster.elections
        former = [name for name in self._former_leaders if not cluster.states[name].is_leader]
        first = self._random.choice(former if former and self._chance(0.4) else self._order)
        group = self._group(first, minorities=0.1)
        for name in (first, *group) if self._chance(0.8) else (first,):
            cluster.give(name, TIMEOUT)
            self._spread(name, group, until=lambda: cluster.elections > old)
            if cluster.elections > old:
                self._former_leaders.append(name)
                return self._write() if self._chance(0.7) else self._spread(name)
        return None

    def _write(self) -> None:
        leader = self._leader()
        for _ in range(self._random.choice([1, 1, 2, 3])):
            self._cluster.give(leader, PROPOSE)
        if self._chance(0.3):
            self._cluster.give(leader, HEARTBEAT)
        self._spread(leader)

    def _beat(self) -> None:
        for name in self._order:
            if self._chance(0.7):
                self._cluster.give(name, HEARTBEAT)
        self._spread(self._leader())

    def _read(self) -> None:
        oldest = self._cluster.leaders(self._order)[0]
        for name in self._order:
            self._cluster.read(name)
        self._spread(oldest)

    def _act(self) -> None:
        for name in self._order:
            if self._chance(0.5):
                actions = self._cluster.hosts[name].extra_actions
                self._cluster.give(name, self._random.choice(actions))
        self._beat()

    def _restart(self) -> None:
        self._cluster.give(self._random.choice(self._order), RESTART)

    def _spread(
        self, name: str, group: Sequence[str] = (), until: Callable[[], bool] = lambda: False
    ) -> None:
        """Deliver the new messages within a node's group. One member may be heard by nobody."""
        cluster, group = self._cluster, group or self._group(name, self._minorities)
        mute = group[-1] if len(group) > 2 and self._chance(self._mutes) else None
        is_cut = self._chance(self._interruptions)
        self._echo(name)
        for _ in range(self._random.choice(FEW_HOPS) if is_cut else ALL_HOPS):
            if until():
                return
            for packet in cluster.take_new():
                source, target = packet.message.source, packet.target
                is_late = source == mute or (source == target and self._chance(0.5))
                if source in group and target in group and not is_late:
                    cluster.give(target, packet)
                    if self._chance(self._echoes / 4):
                        cluster.give(target, packet)
        cluster.take_new()
        self._echo(self._random.choice(self._order))

    def _echo(self, name: str) -> None:
        """Perhaps give a node old messages of each kind: delayed ones, or else duplicates."""
        if not self._chance(self._echoes):
            return
        kinds, is_delayed = defaultdict[str, list[Packet]](list), self._chance(0.4)
        for packet in self._cluster.packets:
            if packet.target == name and (packet in self._cluster.delayed) == is_delayed:
                kinds[packet.message.kind].append(packet)
        for packets in kinds.values():
            for packet in self._random.sample(packets, min(len(packets), 1 + LATE // len(kinds))):
                self._cluster.give(name, packet)

    def _leader(self) -> str:
        """Return the latest leader, or now and then one that has been deposed."""
        leaders = self._cluster.leaders(self._order) or self._order
        return leaders[-1] if self._chance(0.7) else self._random.choice(leaders)

    def _group(self, name: str, minorities: float) -> list[str]:
        """Return a node, and those that it can reach."""
        group, half = [name, *(o for o in self._order if o != name)], len(self._order) // 2
        if self._chance(minorities):
            return group[: max(half, 1)]
        return group[: half + 1] if self._chance(0.6) else group

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability
