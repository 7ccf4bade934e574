"""The peers to which a node connects, and their addresses.

The address book and the settings keep removed members. A node stops dialling them, so that their
machines can serve another cluster.
"""

from impl.consensus.config.address import Address
from impl.consensus.config.settings import Settings
from impl.consensus.membership.address_book import AddressBook
from impl.consensus.membership.admission import Admission
from impl.consensus.node.node import Node
from impl.consensus.transport.peers import Peers
from spec.membership import peers as peers_of
from spec.recovery.identity import member_numbers
from spec.state import ServerId


class Contacts:
    """Merges the addresses in the settings and in the address book, and connects to them."""

    def __init__(
        self, settings: Settings, stored: AddressBook, logged: dict[ServerId, Address]
    ) -> None:
        """Begin with the book in the data directory, and with addresses that only the log has."""
        self._member, self._given = settings.member, dict(settings.members)
        self._has_moved = False
        self._in_book = set(stored)
        self.addresses = logged | self._given | self._usable(stored)
        """The last known address of each peer, even of a removed one."""
        self.addresses.pop(self._member, None)

    def attach(self, node: Node, peers: Peers, admission: Admission) -> None:
        """Let the transport ask which peers are wanted. Call this before anything else."""
        self._node, self._peers, self._admission = node, peers, admission
        peers.is_wanted = self._is_wanted

    def learn(self, book: AddressBook) -> None:
        """Adopt the addresses in the replicated address book."""
        self._in_book.update(book)
        self._admission.learners = frozenset(m for m, place in book.items() if place.is_joining)
        for member, address in self._usable(book).items():
            if member != self._member:
                self.addresses[member] = address
                if self._peers.addresses.get(member, address) != address:
                    self._peers.add(member, address)
        self.tick()

    def tick(self) -> None:
        """Connect to the peers that are wanted again. Call it several times a second."""
        for member in sorted(self.addresses.keys() - self._peers.addresses.keys()):
            if self._is_wanted(member):
                self._peers.add(member, self.addresses[member])

    def _is_wanted(self, member: ServerId) -> bool:
        """Return whether a peer is a member, is about to become one, or may be one.

        The book has all removed members. One that only the settings list may be newer than the log.
        """
        admission, counted = self._admission, member_numbers(peers_of(self._node.server))
        is_only_listed = member in self._given and member not in self._in_book
        if member in counted or is_only_listed or admission.is_adding(member):
            return True
        if not (admission.introduction.has_entries and admission.introduction.members):
            return True  # its log does not say who the members are
        # A removed member that still runs may know only followers, but only a leader informs it.
        offers = self._peers.offers() if self._node.leads else {}
        return any(member in offers[follower].reaches for follower in counted & offers.keys())

    def _usable(self, book: AddressBook) -> dict[ServerId, Address]:
        """Return the peer addresses in the replicated address book that override the settings.

        If this node's own address differs from the book's, it has moved, or is a copy whose book
        points at the original cluster. Its settings then win for all the members that they list.
        """
        given, own = self._given, book.get(self._member)
        self._has_moved |= own is not None and own.peers != given.get(self._member, own.peers)
        trusts_settings = self._has_moved or own is None
        return {m: p.peers for m, p in book.items() if not (trusts_settings and m in given)}
