"""A member that has lost its disk comes back under its old number, as a new server would.

``spec.membership`` has the steps. Whoever leads takes the next one, and remembers nothing: that the
member is to return stands in the log before it is removed.
"""

from __future__ import annotations

import logging
from collections.abc import Container
from dataclasses import dataclass
from typing import assert_never

from impl.node.node import Node
from impl.peers.book import PREFIX, Place, WithAddresses, note
from impl.peers.handshake import Offer
from impl.peers.transport import Peers
from spec.log import base_index
from spec.membership import Return, next_to_return
from spec.state import Command, Leader, ServerId

log = logging.getLogger(__name__)


@dataclass(eq=False)
class Returning:
    """Without a book, the members never change by intention: all ``first`` ones belong."""

    node: Node
    peers: Peers
    machine: WithAddresses | None
    first: Container[ServerId]

    def __post_init__(self) -> None:
        self._is_noting = False
        self._asked_at = -float("inf")
        self._member_since: dict[ServerId, int] = {}
        """What a member says of an earlier index may be from before its last return."""
        self._covered = 0
        """The entry up to which a snapshot was asked for."""

    def _is_expected(self, member: ServerId) -> bool:
        if self.machine is None:
            return member in self.first
        return member in self.machine.book and self.machine.book[member].returns

    def tend(self) -> None:
        """Take a step for one of the members that return; call it often."""
        server = self.node.server
        configuration = server.configuration
        leads = self.node.leads
        since = self._member_since = {
            i: self._member_since.get(i, server.configuration_index)
            for i in (configuration.old if leads else ())
        }
        if not leads or configuration.new is not None:
            return
        for member, link in sorted(self.peers.links.items()):
            if (offer := link.answer) is None:
                continue
            is_expected = self._is_expected(member)
            if member not in configuration.old:
                if is_expected:
                    return self._add(member, offer)
                continue
            is_told = offer.lost_at is not None and offer.lost_at >= since[member]
            is_lost = offer.is_empty and is_told
            if is_lost and is_expected:
                rest = configuration.old - {member}
                if self._is_book_final() and not self.node.change_membership(rest):
                    log.warning("n%d has lost its data: it is removed, and added again", member)
                return None
            if is_lost != is_expected:
                self._note(member, returns=is_lost)
        return None

    def _is_book_final(self) -> bool:
        """Is no note on its way? It might say that a member does not return, as it is removed."""
        own = self.node.server.log
        coming = own.entries[max(0, self.node.applied_index - base_index(own)) :]
        commands = (entry.payload for entry in coming if isinstance(entry.payload, Command))
        return not self._is_noting and not any(PREFIX in command.data for command in commands)

    def _note(self, member: ServerId, *, returns: bool) -> None:
        if self.machine is not None and not self._is_noting:
            self._is_noting = True
            command = note(member, Place(self.peers.addresses[member], returns=returns))
            self.node.write_as_leader([command], lambda _: setattr(self, "_is_noting", False))

    def _add(self, member: ServerId, offer: Offer) -> None:
        """To ask again begins another round of catching up (D4.2.1)."""
        node, now = self.node, self.node.clock.now()
        role, wanted = node.server.role, node.server.configuration.old | {member}
        assert isinstance(role, Leader), "only a leader changes the membership"
        if role.target not in (None, wanted):
            return  # an operator's change comes first
        is_new = (offer.is_empty and role.target is None) or member in node.forgetful
        if is_new and not self.prepare(member):
            return
        if now - self._asked_at > node.timing.election_timeout_s[0]:
            self._asked_at = now
            node.change_membership(wanted)

    def prepare(self, member: ServerId) -> bool:
        """Take the next step for a former member without data; may it be added now?"""
        server = self.node.server
        match step := next_to_return(server, member):
            case Return.HAND_OVER:
                self.node.hand_over(f"this leader counts on what n{member} had")
            case Return.TAKE_SNAPSHOT:
                if self._covered < server.configuration_index:
                    self._covered = self.node.applied_index
                    self.node.compact()
            case Return.REMOVE | Return.ADD:
                pass
            case _:
                assert_never(step)
        return step is Return.ADD
