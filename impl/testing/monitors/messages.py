"""Check the contracts of the messages that the rules of Raft do not know."""

from collections.abc import Callable
from functools import partial

from impl.consensus.transport.wire import Forward, PeerMessage
from impl.testing.observation.taps import tap
from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node
from spec.messages import InstallSnapshot
from spec.state import ServerId, Term


class MessageMonitor:
    """Checks forwarded writes, and what a node knows when a snapshot arrives."""

    def __init__(self, cluster: Operator) -> None:
        self._errors = cluster.loop.errors
        self._terms: dict[int, Term] = {}
        """The term in which each write was forwarded, by its request ID."""
        cluster.for_each_node(lambda node: node.on_start.append(self._on_start))
        cluster.for_each_node(lambda node: node.on_send.append(self._on_send))

    def _on_start(self, node: Node) -> None:
        tap(node.process.peers, "deliver", partial(self._receive, node))

    def _on_send(self, node: Node, _to: int, message: PeerMessage) -> None:
        if type(message) is Forward:
            if message.request_id in self._terms:
                self._errors.append(f"a forwarded write reuses a request ID: at {node}")
            self._terms[message.request_id] = node.raft.server.current_term

    def _receive(
        self, node: Node, receive: Callable[..., None], source: ServerId, message: PeerMessage
    ) -> None:
        if type(message) is InstallSnapshot:
            self._check_history_is_known(node, source, message)
        if type(message) is Forward and not self._may_accept(node, message):
            queued = node.raft.queued
            receive(source, message)
            if node.raft.queued > queued:
                self._errors.append(
                    f"a forwarded write may be reordered: {node} accepts it without leading the "
                    "term in which it was sent"
                )
        else:
            receive(source, message)

    def _may_accept(self, node: Node, forward: Forward) -> bool:
        """Return whether no later write of the same client can have reached another leader."""
        return node.leads and node.raft.server.current_term <= self._terms[forward.request_id]

    def _check_history_is_known(self, node: Node, source: ServerId, sent: InstallSnapshot) -> None:
        """Check that a node can compare its log with the entries that a snapshot replaces."""
        offer = node.process.peers.incoming_offer(source)
        if offer is None:
            return
        known = max((index for index, _ in offer.evidence.history), default=0)
        if known < sent.snapshot.last_included_index:
            self._errors.append(
                f"a snapshot precedes its history: {node} gets one up to index "
                f"{sent.snapshot.last_included_index}, and knows the sender's terms up to {known}"
            )
