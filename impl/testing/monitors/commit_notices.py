"""Check that followers hear of a commit without waiting for a heartbeat.

Their watchers and caches learn of a change only then.
"""

from impl.testing.simulator.nodes import Node
from spec.events import Send
from spec.log import last_index
from spec.membership import peers
from spec.messages import AppendEntries
from spec.properties.base import Step
from spec.recovery.identity import member_of
from spec.state import Leader, Server, ServerId

NOTICE_S = 0.05
"""Half the time between heartbeats, and ample for a leader that waits for a further entry."""


class CommitNoticeMonitor:
    """Checks one node, whenever it has committed the last entry of its log as the leader."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._told: dict[ServerId, int] = {}
        """The commit index that it has last sent to each server."""

    def on_step(self, step: Step) -> None:
        """Look at the messages again a moment after such a commit."""
        for effect in step.effects:
            if isinstance(effect, Send) and isinstance(effect.message, AppendEntries):
                self._told[effect.to] = effect.message.leader_commit
        after, machine = step.after, self._node.machine
        is_last = step.before.commit_index < after.commit_index == last_index(after.log)
        if is_last and isinstance(after.role, Leader):
            machine.loop.call_later(NOTICE_S, self._check, after, after.role, machine.pauses)

    def _check(self, then: Server, role: Leader, pauses: int) -> None:
        node, index = self._node, then.commit_index
        now = node.raft.server
        if not node.leads or last_index(now.log) > index or node.machine.pauses > pauses:
            return
        for follower, matched in role.match_index.items():
            is_due = follower in peers(now) and matched == index
            if is_due and self._told.get(follower, index) < index:
                node.machine.loop.errors.append(
                    f"a commit is not announced: {node} has committed index {index}, and has not "
                    f"notified n{member_of(follower)} within {NOTICE_S} s"
                )
