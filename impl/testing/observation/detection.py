"""Recognise situations in the steps and messages of nodes."""

from collections.abc import Iterator

from impl.consensus.transport.wire import FetchSnapshot, ForwardApplied, ForwardFailed, PeerMessage
from impl.testing.observation.situations import Situation
from impl.testing.observation.timeline import Timeline
from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node
from spec.events import (
    BecameLeader,
    CommittedUpTo,
    Effect,
    PersistEntries,
    PersistSnapshot,
    PersistTermAndVote,
    ReadReady,
    Restart,
    RestoreStateMachine,
    TakeSnapshot,
)
from spec.log import last_index, last_term
from spec.properties.base import Step
from spec.state import Term


class Detector:
    """Reports the situations that the nodes of a cluster get into."""

    def __init__(self, cluster: Operator, timeline: Timeline) -> None:
        self._cluster, self._timeline = cluster, timeline
        self._leaders: dict[Term, Node] = {}
        self._requested: set[tuple[Node, FetchSnapshot]] = set()
        cluster.observe(self._on_step)
        cluster.for_each_node(lambda node: node.on_start.append(self._on_start))
        cluster.for_each_node(lambda node: node.on_send.append(self._on_message))

    def _on_start(self, node: Node) -> None:
        if not last_index(node.raft.server.log):
            self._timeline.reach(Situation.EMPTY_START, node)

    def _on_step(self, node: Node, step: Step) -> None:
        for effect in step.effects:
            for situation in self._situations_in(node, step, effect):
                self._timeline.reach(situation, node)

    def _situations_in(self, node: Node, step: Step, effect: Effect) -> Iterator[Situation]:
        match effect:
            case PersistTermAndVote() if effect.voted_for is not None:
                yield Situation.VOTE
            case BecameLeader():
                self._leaders[effect.term] = node
                yield Situation.ELECTION
                if any(other.leads and other is not node for other in self._cluster.nodes):
                    yield Situation.TWO_LEADERS
            case PersistEntries():
                yield Situation.APPEND
                if step.after.configuration.new and not step.before.configuration.new:
                    yield Situation.JOINT_CONFIGURATION
                if effect.first_index <= last_index(step.before.log):
                    yield Situation.TRUNCATION
                    if self._leaders.get(last_term(step.before.log)) is node:
                        yield Situation.OWN_ENTRY_REPLACED
            case CommittedUpTo():
                yield Situation.COMMIT
            case PersistSnapshot():
                is_own = isinstance(step.event, TakeSnapshot)
                yield Situation.COMPACTION if is_own else Situation.INSTALLATION
            case RestoreStateMachine() if isinstance(step.event, Restart):
                yield Situation.RESTART_FROM_SNAPSHOT
            case ReadReady() if effect.read_index > node.raft.applied_index:
                yield Situation.READ_WAITED

    def _on_message(self, node: Node, _to: int, message: PeerMessage) -> None:
        match message:
            case FetchSnapshot():
                if message.offset:
                    self._timeline.reach(Situation.SECOND_PIECE, node)
                if (node, message) in self._requested:
                    self._timeline.reach(Situation.TRANSFER_RETRY, node)
                self._requested.add((node, message))
            case ForwardFailed(unknown=True):
                self._timeline.reach(Situation.FORWARD_UNKNOWN, node)
            case ForwardFailed():
                self._timeline.reach(Situation.FORWARD_REFUSED, node)
            case ForwardApplied():
                self._timeline.reach(Situation.FORWARD_LOCATED, node)
