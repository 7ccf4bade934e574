"""Detect a leader that cannot commit, although one of its followers could.

A follower whose disk is full or hung still answers heartbeats, so it counts for check-quorum. If
the leader reaches no quorum without that follower, it stays in office and commits nothing. It
should then transfer leadership, but only to a member that does reach such a quorum: any other
election would need the same disk, and would end the reads that this leader still serves.
"""

from impl.consensus.clock.local import LoopClock
from impl.consensus.node.io_interfaces import Network
from spec.log import first_of_term, last_index
from spec.quorum import is_quorum, members
from spec.raft import match_indices
from spec.recovery.identity import member_of
from spec.state import Leader, Server, ServerId


class CommitStall:
    """Measures how long a leader has waited for its next commit."""

    def __init__(self, clock: LoopClock, network: Network) -> None:
        self._clock = clock
        self._network = network
        self._position = 0, 0
        """The term and the commit index at which the leader waits."""
        self._since = 0.0
        self._backoff = 1
        """Doubles with each transfer during one partition, in case all quorums are merely slow."""

    def better_leaders(self, server: Server, timeout_s: float) -> set[ServerId]:
        """Return the members to transfer leadership to now, if any. Call it at every heartbeat."""
        if self._backoff > 1 and not self._network.failures():
            self._backoff = 1
        if not isinstance(server.role, Leader) or server.commit_index == last_index(server.log):
            return set()
        now, position = self._clock.now(), (server.current_term, server.commit_index)
        if position != self._position:
            self._position, self._since = position, now
        if now - self._since <= self._backoff * timeout_s:
            return set()
        better = self._with_another_quorum(server)
        if better:
            self._backoff *= 2
        return better

    def _with_another_quorum(self, server: Server) -> set[ServerId]:
        """Return the followers that store entries, and reach a quorum without those that do not."""
        configuration = server.configuration
        voters = set(members(configuration))
        needed = max(server.commit_index + 1, first_of_term(server.log, server.current_term))
        reachable, stored = voters - self._network.failures().keys(), match_indices(server)
        lagging = {voter for voter in reachable if stored[voter] < needed}

        def reaches_quorum(peer: ServerId) -> bool:
            numbers = self._network.reached_by(peer)
            reached = {voter for voter in voters if member_of(voter) in numbers}
            return is_quorum(configuration, {peer} | reached - lagging)

        return set(filter(reaches_quorum, reachable - lagging - {server.server_id}))
