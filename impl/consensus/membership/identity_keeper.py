"""Chooses a node's ``Identity`` by ``spec.recovery.identity``, and stores it before use."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial

from impl.consensus.membership.identity_files import IdentityStore
from impl.consensus.membership.invitation import show_cluster
from impl.consensus.node.node import Node
from spec.recovery.fencing import Cause, Fence
from spec.recovery.identity import (
    Identity,
    Introduction,
    as_identified,
    initialized,
    introduce,
    is_incarnation,
    next_identity,
    propose_cluster_id,
)
from spec.state import Configuration, Server

log = logging.getLogger("impl.membership.admission")


class IdentityKeeper:
    """Creates or joins a cluster, and restarts the node's server under its new ID."""

    def __init__(
        self, node: Node, records: IdentityStore, initial: Configuration, *, may_bootstrap: bool
    ) -> None:
        """Keep the stored identity; ``initial`` is the data directory's first configuration."""
        self._node, self._records, self._initial = node, records, initial
        self._may_bootstrap = may_bootstrap
        self.on_stored: Callable[[], None] = lambda: None
        """Called when a new identity is durable."""
        self.is_switching = False
        """Whether the server must take no step, because it is about to become another one."""
        self._is_storing = False
        self._introduced: tuple[Identity, Server, Introduction] | None = None
        """The last introduction, with what it was derived from."""

    @property
    def identity(self) -> Identity:
        """The data directory's identity (incarnation, server ID and cluster), as stored on disk."""
        return self._records.identity

    @property
    def introduction(self) -> Introduction:
        """What this node tells its peers about itself in the handshake, such as its identity."""
        identity, server, last = self.identity, self._node.server, self._introduced
        if last is None or last[0] is not identity or last[1] is not server:
            own = introduce(identity, server, may_bootstrap=self._may_bootstrap)
            last = self._introduced = identity, server, own
        return last[2]

    @property
    def storage_error(self) -> str:
        """Why the identity cannot be stored; empty if it can."""
        return self._records.error

    def choose(
        self,
        invited: list[Introduction],
        callers: list[Introduction],
        *,
        has_waited: bool,
        had_data: bool,
    ) -> None:
        """Begin to store the identity that ``next_identity`` gives, if it is a new one."""
        if self._is_storing:
            return
        own = self.introduction
        wanted = next_identity(own, invited, callers, has_waited=has_waited, had_data=had_data)
        wanted = propose_cluster_id(wanted, self._node.server, [*invited, *callers])
        restarts_with_log = own.has_entries and wanted.server_id != own.identity.server_id
        if restarts_with_log and self._node.disk_busy_s:
            return  # a restart takes the whole log for durable
        if wanted != own.identity or self._records.error:
            self._store_identity(wanted)

    def create_cluster(self, invited: list[Introduction]) -> bool:
        """Begin to store the ID of a new cluster, if that is possible now; return whether it is."""
        identity = initialized(self.introduction, invited)
        if identity is None or self._is_storing:
            return False
        self._store_identity(identity)
        return True

    def _store_identity(self, wanted: Identity) -> None:
        changes_cluster = wanted.cluster != self.identity.cluster
        self.is_switching |= wanted.server_id != self.identity.server_id
        self.is_switching |= changes_cluster and not self.introduction.has_entries
        self._is_storing = True
        if self.is_switching and self._node.fence is None:
            self._node.set_fence(Fence(cause=Cause.NO_CLUSTER))
        self._records.write_identity(wanted, partial(self._on_identity_stored, self.identity))

    def _on_identity_stored(self, former: Identity) -> None:
        self._is_storing = False
        if self._records.error:
            return
        if self.is_switching:
            self.is_switching = False
            self._node.restart_as(as_identified(self.identity, self._node.server, self._initial))
        if self.identity.cluster not in (None, former.cluster):
            is_new = is_incarnation(self._node.server.server_id)
            message = "joined cluster %s as a new server" if is_new else "bootstrapped cluster %s"
            log.info(message, show_cluster(self.identity.cluster))
        self.on_stored()
