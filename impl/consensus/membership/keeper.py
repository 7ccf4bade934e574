"""Runs ``spec.recovery.protocol`` for a node, and stores its identity and its evidence."""

import logging
from collections.abc import Callable

from impl.consensus.membership.identity_files import IdentityStore
from impl.consensus.membership.invitation import show_cluster
from impl.consensus.node.node import Node
from spec.log import base_index, last_index
from spec.recovery import events, protocol
from spec.recovery.divergence import are_current
from spec.recovery.fencing import summary_up_to
from spec.recovery.identity import Identity, Introduction, is_incarnation
from spec.state import Server

log = logging.getLogger("impl.membership.admission")


class Keeper:
    """Has the state of the protocol, and executes the effects that concern the disk."""

    def __init__(self, node: Node, records: IdentityStore, settings: events.Settings) -> None:
        self._node, self._records, self.settings = node, records, settings
        self.state = events.Node(identity=records.identity, evidence=records.evidence)
        self.on_stored: Callable[[], None] = lambda: None
        """Called when a new identity is durable."""
        self._must_write_identity = False
        self._introduced: tuple[Identity, Server, Introduction] | None = None
        """The last introduction, with what it was derived from."""
        self._summarized: Server | None = None
        """The state that the evidence describes."""
        self._current: tuple[object, object] = None, None
        """The last log and evidence whose openings were found to be up to date."""

    def handle(self, event: events.Event) -> tuple[events.Effect, ...]:
        """Take a step, and return its effects. Those that concern messages are the caller's."""
        self.state, effects = protocol.step(self.settings, self.state, self._node.server, event)
        for effect in effects:
            if isinstance(effect, events.StoreIdentity):
                self._node.set_fence(protocol.fence(self.state, self._node.server))
                self._must_write_identity = True
                self.write_identity()
            elif isinstance(effect, events.RestartAs):
                self._node.restart_as(effect.server)
        return effects

    # --- The identity ---------------------------------------------------------------------------

    @property
    def introduction(self) -> Introduction:
        """What this node tells its peers about itself in the handshake, such as its identity."""
        identity, server, last = self.state.identity, self._node.server, self._introduced
        if last is None or last[0] is not identity or last[1] is not server:
            own = protocol.introduction(self.settings, self.state, server)
            last = self._introduced = identity, server, own
        return last[2]

    @property
    def storage_error(self) -> str:
        """Why the identity cannot be stored; empty if it can."""
        return self._records.error

    def write_identity(self) -> None:
        """Begin a write of the pending identity, if one is due. Call it again at each tick."""
        pending, server = self.state.pending, self._node.server
        if pending is None or not self._must_write_identity:
            return
        restarts_with_log = protocol.is_switching(self.state, server) and last_index(server.log)
        if restarts_with_log and self._node.disk_busy_s:
            return  # a restart takes the whole log for durable
        self._must_write_identity = False
        self._records.write_identity(pending, self._on_identity_written)

    def _on_identity_written(self) -> None:
        if self._records.error:
            self._must_write_identity = True
            return
        former = self.state.identity.cluster
        self.handle(events.IdentityStored())
        if (cluster := self.state.identity.cluster) not in (None, former):
            is_new = is_incarnation(self._node.server.server_id)
            message = "joined cluster %s as a new server" if is_new else "bootstrapped cluster %s"
            log.info(message, show_cluster(cluster))
        self.on_stored()

    # --- The evidence ---------------------------------------------------------------------------

    def note_history(self) -> None:
        """Bring the summary of the log up to date. Call it before a snapshot hides entries."""
        if self._node.server is not self._summarized:
            self._summarized = self._node.server
            self.handle(events.ServerChanged())

    def note_opening(self) -> None:
        """Bring the openings up to date. That is cheap enough to do for each message."""
        entries, evidence = self._node.server.log, self.state.evidence
        if entries is self._current[0] and evidence is self._current[1]:
            return
        if are_current(entries, evidence.openings):
            self._current = entries, evidence
        else:
            self.note_history()

    def note_own_mark(self) -> None:
        """Raise the mark that peers remember of this node to what is durable now."""
        if self._node.is_term_durable:
            self.handle(events.TermStored())

    def save(self) -> None:
        """Store the evidence in the background, if it has changed."""
        if self._may_store():
            self._records.write_evidence(self.state.evidence)
        if compacted := base_index(self._node.server.log):
            self._records.write_compacted(summary_up_to(self.state.evidence, compacted))

    def close(self) -> None:
        """Store the evidence a last time, at shutdown."""
        if self._may_store():
            self._records.close(self.state.evidence)

    def _may_store(self) -> bool:
        return self._node.is_term_durable or self.state.evidence.fence is not None
