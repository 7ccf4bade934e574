"""Drive a cluster by chance: through elections and commands that reach only some of the nodes.

Single events at random seldom commit anything. So in each step one node begins something within a
group, and all other messages are delayed. Each run has its own rates, so some lack a whole fault.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from random import Random

from model_check.raft.foreign_node.cluster import Cluster, Packet, Record
from model_check.raft.foreign_node.host import HEARTBEAT, PROPOSE, RESTART, TIMEOUT
from spec.log import base_index, last_index

ALL_HOPS, FEW_HOPS = 12, (1, 1, 2, 3)
"""After so many hops, the remaining messages of a step are delayed."""
LATE = 8
"""About so many old messages arrive in a row."""
CHANGES: Sequence[Callable[[Record], bool]] = (
    lambda record: record.after.term != record.before.term,
    lambda record: record.after.vote != record.before.vote,
    lambda record: last_index(record.after.log) > last_index(record.before.log),
    lambda record: record.has_cut_log,
    lambda record: base_index(record.after.log) != base_index(record.before.log),
)
"""What a node must store. A later write would hide that it has not, so a crash follows at once."""


@dataclass(frozen=True)
class Rates:
    """The probability of each fault in one run."""

    partition: float
    """In a step, the leader is cut off with a minority for several steps."""
    minority: float
    """A step reaches only a minority."""
    reordering: float
    """In a step, other nodes become the hardest to reach."""
    interruption: float
    """A step ends after a few hops."""
    mute: float
    """In a step, one node is heard by nobody."""
    loss: float
    echo: float
    """In a step, a node gets old messages."""
    noise: float
    """A heartbeat or a command follows a change at once."""
    action: float
    """One of the node's further actions does."""
    crash: float
    """A call ends before its last write."""
    crash_after: Sequence[float]
    """For each of the ``CHANGES``."""

    @classmethod
    def drawn(cls, random: Random) -> Rates:
        pick = random.choice
        return cls(
            partition=pick([0, 0.3, 0.8]),
            minority=pick([0.1, 0.3, 0.6]),
            reordering=pick([0.2, 1]),
            interruption=pick([0.1, 0.3]),
            mute=pick([0, 0.5]),
            loss=pick([0, 0, 0.15]),
            echo=pick([0, 0.3, 0.7]),
            noise=pick([0, 0, 0.2]),
            action=pick([0, 0.1, 0.4]),
            crash=pick([0, 0, 0.2]),
            crash_after=[pick([0, 0, 0, 0, rate]) for rate in (0.2, 0.2, 0.1, 1, 0.5)],
        )


class Faults:
    """The network, the timers, the clients and the crashes of one run."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self._cluster, self._random = cluster, Random(seed)
        self._rates = self._usual_rates = Rates.drawn(self._random)
        pick, host = self._random.choice, cluster.hosts["S1"]
        self._weights = {
            self._elect: pick([0.3, 2, 4, 8]),
            self._write: 3,
            self._beat: pick([1, 2]),
            self._restart: pick([0, 0, 1]),
            self._recover: pick([0, 1.5]),
            self._read: pick([1, 5]) * host.has_reads,
            self._act: pick([0.5, 3]) * bool(host.extra_actions),
        }
        self._order = [*cluster.names]
        """The last ones are the hardest to reach."""
        self._cut_off: Sequence[str] = ()
        """The minority of a partition."""
        self._former_leaders: list[str] = []

    def step(self, seed: int) -> None:
        """Take one step of any kind. It depends on this seed and all earlier ones."""
        self._random.seed(self._random.getrandbits(64) + seed)
        self._cluster.crash_point = self._crash_point
        self._calm_down(0.25)
        if self._chance(self._rates.reordering):
            self._random.shuffle(self._order)
        leaders = self._cluster.leaders(self._order)
        if self._cut_off and self._chance(0.35):
            self._heal()
        elif leaders and not self._cut_off and self._chance(self._rates.partition / 2):
            self._partition(leaders[-1])
        elif leaders:
            self._random.choices([*self._weights], [*self._weights.values()])[0]()
        else:
            self._elect()

    def end(self) -> None:
        """End the faults. Often only a bare majority is up at first, perhaps without a leader."""
        cluster = self._cluster
        if self._chance(0.6):
            for leader in cluster.leaders(cluster.names) if self._chance(0.7) else ():
                cluster.give(leader, RESTART)
            cluster.recover(sorted(self._order[len(self._order) - len(self._order) // 2 - 1 :]))
        self._recover()

    def _calm_down(self, probability: float) -> None:
        """Perhaps let all messages of a group arrive, or little would ever be committed."""
        self._rates = self._usual_rates
        if self._chance(probability):
            self._rates = replace(self._rates, minority=0, interruption=0, mute=0, loss=0)

    def _crash_point(self) -> int | None:
        return self._random.randrange(60) if self._chance(self._rates.crash) else None

    # --- Steps ----------------------------------------------------------------------------------

    def _recover(self) -> None:
        """Require progress. A later election could hide that a follower is stuck."""
        self._cut_off = ()
        self._take_actions()
        self._cluster.recover(self._cluster.names)

    def _partition(self, leader: str) -> None:
        """Cut off the leader. It goes on, while the others elect their own."""
        half, reads = len(self._order) // 2, self._cluster.hosts[leader].has_reads
        if reads and self._chance(0.4):
            self._read()
        self._cut_off = self._reachable(leader)[: half if self._chance(0.8) else 1]
        if self._chance(0.7):
            self._write(leader)
        self._calm_down(0.7)
        self._elect()
        if reads and self._chance(0.6):
            self._read()

    def _heal(self) -> None:
        """End a partition. Its leader may soon lead again, with what is left of its old term."""
        deposed, self._cut_off = self._cut_off[0], ()
        if self._chance(0.7):
            self._beat(self._order)
        if self._chance(0.4):
            self._elect(deposed)

    def _elect(self, first: str | None = None) -> None:
        """Let a node start elections, and then its neighbours, until one wins."""
        cluster, old = self._cluster, self._cluster.elections
        able = [name for name in self._order if name not in self._cut_off] or self._order
        former = [n for n in self._former_leaders if n in able and not cluster.states[n].is_leader]
        first = first or self._random.choice(former if former and self._chance(0.4) else able)
        if self._chance(self._rates.minority / 2):  # an election that fails leaves votes behind
            self._give(first, TIMEOUT)
            self._spread(first, self._group(first, minority=1))
            self._random.shuffle(self._order)
        group = self._group(first, minority=self._rates.minority / 4)
        for name in (first, *group) if self._chance(0.8) else (first,):
            self._give(name, TIMEOUT)
            self._spread(name, group, until=lambda: cluster.elections > old)
            if cluster.elections > old:
                self._former_leaders.append(name)
                return self._begin_term(name)
        return None

    def _begin_term(self, leader: str) -> None:
        if self._cluster.hosts[leader].has_reads and self._chance(0.3):
            self._cluster.read(leader)
        self._write(leader) if self._chance(0.7) else self._spread(leader)

    def _write(self, leader: str | None = None) -> None:
        leader = leader or self._leader()
        for _ in range(self._random.choice([1, 1, 2, 3])):
            self._give(leader, PROPOSE)
        if self._chance(0.3):
            self._give(leader, HEARTBEAT)
        self._spread(leader)

    def _beat(self, group: Sequence[str] = ()) -> None:
        for name in self._order:
            if group or self._chance(0.7):
                self._give(name, HEARTBEAT)
        self._spread(self._leader(), group)

    def _read(self) -> None:
        for name in self._order:
            self._cluster.read(name)
        self._spread((self._cluster.leaders(self._order) or self._order)[0])

    def _act(self) -> None:
        self._take_actions()
        self._beat()

    def _take_actions(self) -> None:
        for name in self._order:
            if (actions := self._cluster.hosts[name].extra_actions) and self._chance(0.5):
                self._give(name, self._random.choice(actions))

    def _restart(self) -> None:
        self._give(self._random.choice(self._order), RESTART)

    # --- The network ----------------------------------------------------------------------------

    def _give(self, name: str, cause: str | Packet) -> None:
        """Give an event to a node, which may then crash, or do something else."""
        cluster, rates = self._cluster, self._rates
        if not (record := cluster.give(name, cause)) or record.after.line == record.before.line:
            return
        pairs = zip(CHANGES, rates.crash_after, strict=True)
        if any(self._chance(rate) and has_changed(record) for has_changed, rate in pairs):
            cluster.give(name, RESTART)
            return
        if (actions := cluster.hosts[name].extra_actions) and self._chance(rates.action):
            cluster.give(name, self._random.choice(actions))
        if self._chance(rates.noise):
            cluster.give(name, self._random.choice([HEARTBEAT, HEARTBEAT, PROPOSE]))

    def _spread(
        self, name: str, group: Sequence[str] = (), until: Callable[[], bool] = lambda: False
    ) -> None:
        """Deliver the new messages within a node's group. One member may be heard by nobody."""
        cluster, rates = self._cluster, self._rates
        group = group or self._group(name, rates.minority)
        mute = group[-1] if len(group) > 2 and self._chance(rates.mute) else None
        is_cut = self._chance(rates.interruption)
        self._echo(name)
        for _ in range(self._random.choice(FEW_HOPS) if is_cut else ALL_HOPS):
            if until():
                return
            for packet in cluster.take_new():
                source, target = packet.message.source, packet.target
                is_late = source == mute or self._chance(0.5 if source == target else rates.loss)
                if source in group and target in group and not is_late:
                    self._give(target, packet)
                    if self._chance(rates.echo / 8):
                        self._give(target, packet)
        cluster.take_new()
        self._echo(self._random.choice(self._order))

    def _echo(self, name: str) -> None:
        """Perhaps give a node old messages of each kind: delayed ones, or else duplicates."""
        if not self._chance(self._rates.echo):
            return
        kinds, is_delayed = defaultdict[str, list[Packet]](list), self._chance(0.4)
        senders, delayed = self._reachable(name), self._cluster.delayed
        for packet in self._cluster.packets:
            may_arrive = packet.message.source in senders or not is_delayed
            if packet.target == name and may_arrive and (packet in delayed) == is_delayed:
                kinds[packet.message.kind].append(packet)
        for packets in kinds.values():
            for packet in self._random.sample(packets, min(len(packets), 1 + LATE // len(kinds))):
                self._give(name, packet)

    def _leader(self) -> str:
        """Return the latest leader, or now and then one that has been deposed."""
        leaders = self._cluster.leaders(self._order) or self._order
        return leaders[-1] if self._chance(0.7) else self._random.choice(leaders)

    def _reachable(self, name: str) -> list[str]:
        """Return a node, and the others on its side of a partition."""
        others = (other for other in self._order if other != name)
        return [name, *(o for o in others if (o in self._cut_off) == (name in self._cut_off))]

    def _group(self, name: str, minority: float) -> list[str]:
        """Return a node, and those that it can reach in this step."""
        group, half = self._reachable(name), len(self._order) // 2
        if self._chance(minority):
            return group[: max(half, 1)]
        return group[: half + 1] if self._chance(0.6) else group

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability
