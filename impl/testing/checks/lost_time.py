"""How much time the log can have lost at its changes of leader."""

from __future__ import annotations

from impl.consensus.node.requests.writes import last_stamp
from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node
from spec.events import PersistEntries
from spec.properties.base import Step
from spec.state import Leader, Term


class LostTime:
    """A follower goes on from the stamp of an entry, however late that arrives.

    So a new leader may be behind by the delay of the last entry, at itself or at a peer.
    """

    def __init__(self, cluster: Operator) -> None:
        self._loop = cluster.loop
        self.lost_ms = 0
        """What was lost, as far as late entries explain it."""
        self._lag_ms = 0
        """How far the clock of the last leader was behind true time at its last entry."""
        self._stamped_at: dict[int, int] = {}
        """By stamp, the true time at which a leader's clock has shown it."""
        self._delays_ms: dict[Node, int] = {}
        """How late the last stamped entry has reached each follower."""
        self._term = Term(0)
        """The last term in which an entry was stamped."""
        cluster.observe(self._on_step)

    def _on_step(self, node: Node, step: Step) -> None:
        for effect in step.effects:
            if isinstance(effect, PersistEntries) and (stamp := last_stamp(effect.entries)):
                if isinstance(step.after.role, Leader):
                    self._on_stamped(node, stamp, step.after.current_term)
                elif stamp in self._stamped_at:
                    self._delays_ms[node] = self._loop.true_ms() - self._stamped_at[stamp]

    def _on_stamped(self, leader: Node, stamp: int, term: Term) -> None:
        before_ms, self._lag_ms = self._lag_ms, self._loop.true_ms() - leader.raft.time.now_ms()
        self._stamped_at.setdefault(stamp, stamp + self._lag_ms)
        if term != self._term:
            self._term = term
            possible_ms = max(self._delays_ms.values(), default=0)
            self.lost_ms += min(possible_ms, max(0, self._lag_ms - before_ms))
            self._delays_ms.clear()
