"""Measures how much of a request's round is spent on the network."""

from collections import deque

from impl.consensus.node.core import RaftCore
from spec.quorum import members
from spec.state import ServerId

SAMPLES = 20
"""The shortest of this many round trips counts: the others include time in queues."""


class RoundTrips:
    """The round trips to the other members, sampled whenever they compare their clocks."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core
        self._samples: dict[ServerId, deque[float]] = {}
        self.network_s = 0.0
        """The round trip to a majority, and at a follower that to the leader as well."""

    def add(self, peer: ServerId, took_s: float) -> None:
        """Record one round trip."""
        if took_s >= 0:  # a response to an earlier process may show any time
            self._samples.setdefault(peer, deque(maxlen=SAMPLES)).append(took_s)
            self.update()

    def update(self) -> None:
        """Recompute ``network_s`` for the current leader and members."""
        voters = members(self._core.server.configuration)
        self._samples = {peer: self._samples[peer] for peer in voters if peer in self._samples}
        shortest = {peer: min(samples) for peer, samples in self._samples.items()}
        nearest = sorted(shortest.values())[: len(voters) // 2]
        self.network_s = max(nearest, default=0.0)
        if self._core.leader_id is not None:
            self.network_s += shortest.get(self._core.leader_id, 0.0)
