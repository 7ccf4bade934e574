"""Which cluster a node's settings allow it to join or to create; see ``spec.recovery.identity``."""

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256

from impl.consensus.config.address import Address, ConfigError
from impl.consensus.config.settings import Settings
from impl.consensus.spelling import Option, Spelling
from impl.consensus.transport.peers import Peers
from impl.consensus.transport.wire import Offer
from spec.recovery.identity import (
    ClusterId,
    Contact,
    Identity,
    may_found_a_rival,
    was_added,
)
from spec.state import ServerId

log = logging.getLogger("impl.membership.admission")


def show_cluster(cluster: ClusterId | None) -> str:
    """Return a cluster ID as operators see it; empty if there is none."""
    return "" if cluster is None else sha256(repr(sorted(cluster)).encode()).hexdigest()[:16]


@dataclass(frozen=True, slots=True)
class Invitation:
    """The cluster that the operator has named, by its ID or by the addresses of its members."""

    settings: Settings
    peers: Peers

    @property
    def may_bootstrap(self) -> bool:
        """Whether the node may create a cluster without a command."""
        return self.settings.bootstrap and self.settings.cluster_id is None

    def why_not_among(self, members: Mapping[ServerId, Address | None], spelling: Spelling) -> str:
        """Return why these settings are unsafe among these members; empty if they are safe.

        An address is ``None`` if it is not known.
        """
        settings = self.settings
        initial = settings.first_configuration.old if self.may_bootstrap else frozenset()
        if not may_found_a_rival(settings.member, initial, members.keys()):
            return ""
        addresses = {**members, **dict(settings.members)}
        listed = ",".join(
            f"{member}={'HOST:PORT' if not address or address.is_wildcard else address}"
            for member, address in sorted(addresses.items())
        )
        return (
            f"after a lost disk, n{settings.member} would create a second cluster by itself: "
            f"restart it with {spelling.assignment(members=listed)}"
        )

    def contact_with(self, member: ServerId, offer: Offer) -> Contact:
        """Return how the sender of a handshake relates to what the settings name."""
        given, cluster = self.settings.cluster_id, offer.introduction.identity.cluster
        reached_at = self.peers.reached_at(member, offer)
        is_reached = reached_at is not None
        return Contact(
            has_given_id=None if given is None else show_cluster(cluster) == given,
            is_at_listed_address=is_reached and reached_at == self.peers.given.get(member),
            is_at_stored_address=is_reached and reached_at == self.peers.addresses.get(member),
            is_adding=offer.is_adding,
        )

    @property
    def waits_to_be_added(self) -> bool:
        """Whether the node is to join a cluster, but its settings name none."""
        settings = self.settings
        lists_nobody = all(member == settings.member for member, _ in settings.members)
        return settings.join and lists_nobody and settings.cluster_id is None

    def warn_if_unable_to_rejoin(self, identity: Identity, spelling: Spelling) -> None:
        """Log a warning if these settings would leave the node outside after a lost disk."""
        is_inside = identity.server_id is not None
        if is_inside and self.waits_to_be_added and not was_added(self.settings.member, identity):
            cluster = show_cluster(identity.cluster)
            log.warning(
                "after a lost disk this node would not rejoin, since its settings do not name its "
                "cluster: list other members in members%s",
                f", or set {spelling.name('cluster_id')} to {cluster}" if cluster else "",
            )

    def check_directory(self, identity: Identity) -> None:
        """Raise ``ConfigError`` if the data directory has another cluster ID than the settings."""
        given, stored = self.settings.cluster_id, show_cluster(identity.cluster)
        if given and stored and given != stored:
            raise ConfigError(
                f"{self.settings.data_dir} belongs to cluster {stored}, not {given}: check ",
                Option("data_dir"),
                " and ",
                Option("cluster_id"),
            )
