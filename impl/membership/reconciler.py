"""The leader's reconciliation loop: moves the configuration towards the desired membership.

The rules are in ``spec.replacement``. It needs no durable state: any leader sees the same
newcomers, and takes the next step.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from dataclasses import dataclass

from impl.membership.address_book import WithAddresses
from impl.membership.admission import Admission
from impl.node.node import Node
from spec.identity import member_numbers, member_of
from spec.replacement import newcomers, next_learners, next_members
from spec.state import ServerId

log = logging.getLogger(__name__)


@dataclass(eq=False)
class Reconciler:
    """Replicates to learners, and replaces the members that have lost their disks."""

    node: Node
    admission: Admission
    machine: WithAddresses | None
    listed: Collection[ServerId]
    """The members in the settings. Without an address book they are all wanted."""

    def __post_init__(self) -> None:
        self._asked_at = -float("inf")
        self._arrived: frozenset[ServerId] = frozenset()

    def tick(self) -> None:
        """If leading, take the next step to add learners or replace members that lost their disks.

        Call it several times a second.
        """
        node, admission = self.node, self.admission
        if not node.leads:
            return
        book = self.machine.book if self.machine else {}
        expected = (
            [m for m, place in book.items() if place.returns] if self.machine else self.listed
        )
        arrived = newcomers(admission.identity, node.server, admission.participants(), expected)
        self._log(arrived)
        learners = {admission.server_at(m) for m, place in book.items() if place.learner}
        if event := next_learners(node.server, arrived.union(filter(None, learners))):
            node.handle(event)
        now = node.clock.now()
        is_due = now - self._asked_at > node.timing.election_timeout_s[0]
        if is_due and (change := next_members(node.server, arrived)):
            self._asked_at = now
            node.handle(change)

    def _log(self, arrived: frozenset[ServerId]) -> None:
        current = member_numbers(self.node.server.configuration.old)
        for member in sorted(current.intersection(map(member_of, arrived - self._arrived))):
            text = (
                "n%d has lost its data or started late: it will catch up and replace its "
                "previous incarnation"
            )
            log.warning(text, member)
        self._arrived = arrived
