"""Divergence detection: members compare checksums, and one that cannot be in a majority stops.

After commands were applied, the leader appends a *check* to the log. Every member that applies it
computes checksums of its state and of its results since the previous check, and sends them to its
peers in its offer. So the comparison changes nothing that is replicated. A member that knows of a
difference, and of no majority for its own copy, is in *dispute*: it answers nothing until further
members decide.

The last checksum on which a majority agreed is kept in a file. A restart that replays the log to
another state, as after the code of a command was changed, is detected even by a single member.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from impl.consensus.member import Member
from impl.consensus.node.requests.writes import command_of
from impl.consensus.transport.wire import Checksum
from impl.embedding.member.base_state_machine import CHECK_TIME, Application, Digest
from spec.events import ClientRequest
from spec.log import last_index
from spec.recovery.identity import numbers_in
from spec.state import ServerId

log = logging.getLogger("impl.embedding.checksums")

FILE = "checksum"
INTERVAL_S = 1.0
"""The shortest time between two checks."""
IDLE_INTERVAL_S = 60.0
"""The time between checks without commands, which find a read that has changed the object."""
PAUSE_FACTOR = 50
"""Checks are this many times further apart than one takes."""
KEPT = 3
"""How many checksums a member offers, for peers that lag."""
RESULTS = "results"


class DivergenceDetector:
    """Compares checksums of this member's state with its peers', to detect that it has diverged."""

    def __init__(
        self, member: Member, application: Application, on_diverged: Callable[[str], None]
    ) -> None:
        self._member, self._node, self._application = member, member.node, application
        self._on_diverged = on_diverged
        self._path = member.settings.data_dir / FILE
        self._stored = _load(self._path)
        self.agreed_index = self._stored.index if self._stored else 0
        """The last check at which this copy was that of a majority."""
        self.saving = 0
        self.warning = ""
        """The last difference that has not stopped this member."""
        self.dispute = ""
        """A difference that no majority has decided yet."""
        self._logged: set[tuple[ServerId, str]] = set()
        self._own: dict[int, tuple[Checksum, dict[ServerId, Checksum]]] = {}
        """The last checksums by index, each with those of the peers."""
        self._compared: dict[ServerId, tuple[Checksum, ...]] = {}
        """What the peers offered at the last comparison."""
        self._previous = self._asked_index = 0
        self._finished_at, self._took_s = -float("inf"), 0.0
        application.on_check = self._on_check
        member.admission.checksums = ()
        member.admission.on_offer_received = self._on_offer

    def _on_offer(self) -> None:
        """Compare new checksums at once, since their sender may stop before the next tick."""
        offered = {peer: offer.checksums for peer, offer in self._member.peers.offers().items()}
        if offered != self._compared:
            self._compare()

    def tick(self) -> None:
        """Compare checksums with the peers, and request new ones if due; call it regularly."""
        self._compare()
        application, since_s = self._application, self._node.clock.now() - self._finished_at
        is_due = since_s >= max(INTERVAL_S, PAUSE_FACTOR * self._took_s)
        is_due |= application.may_have_overflowed
        is_stale = since_s >= IDLE_INTERVAL_S and not application.RESULTS_ARE_BINDING
        if is_due and (application.unchecked_bytes or is_stale or self._has_unchecked_peer()):
            self.request()

    def request(self) -> None:
        """As leader, log an entry that has all members checksum their state, unless one waits."""
        node = self._node
        if node.leads and node.applied_index >= min(self._asked_index, last_index(node.server.log)):
            node.handle(ClientRequest(commands=(command_of(CHECK_TIME, ()),)))
            self._asked_index = last_index(node.server.log)

    def _offered(self) -> dict[ServerId, tuple[Checksum, ...]]:
        """Return the state checksums that each connected member has sent in its handshake."""
        members, admission = numbers_in(self._node.server.configuration), self._member.admission
        return {
            peer: offer.checksums
            for peer, offer in self._member.peers.offers().items()
            if offer.checksums is not None and peer in members and admission.is_admitted(peer)
        }

    def _has_unchecked_peer(self) -> bool:
        """Return whether a peer sent no checksum for the last checked index, as when it lags."""
        return any(
            all(theirs.index != self._previous for theirs in offered)
            for offered in self._offered().values()
            if self._previous
        )

    def _on_check(self) -> None:
        """Checksum the state when the log entry that asks all members to do so is applied.

        This is skipped if such entries come in a burst, as when the log is replayed.
        """
        application, index = self._application, self._node.applied_index + 1
        parts = {}
        if application.results is not None:
            parts[f"{RESULTS}:{self._previous}:{application.version}"] = application.results
        is_growing = application.may_have_overflowed
        self._previous = index
        application.checked(index)
        is_rested = self._node.clock.now() - self._finished_at >= self._took_s * PAUSE_FACTOR / 10
        if is_rested or is_growing or (self._stored and self._stored.index == index):
            application.freeze_for(self._compute(index, parts))

    def _compute(self, index: int, parts: dict[str, int]) -> Iterator[int]:
        application, began_at = self._application, self._node.clock.now()
        digest = Digest(parts)
        yield from application.measure(digest)
        application.size, application.problems = digest.size, digest.problems
        self._finished_at = self._node.clock.now()
        self._took_s = self._finished_at - began_at
        self._record(Checksum(index, digest.checksums))

    def _record(self, own: Checksum) -> None:
        stored = self._stored
        if stored and stored.index == own.index and (parts := self._binding(_differ(own, stored))):
            self._on_diverged(
                f"replaying the log up to entry {own.index} does not reproduce the {_list(parts)} "
                "from before the restart: a command or a default has changed, or is not "
                f"deterministic; run the previous code, or delete {self._path} to accept the new "
                "state"
            )
            return
        self._own = dict([*self._own.items(), (own.index, (own, {}))][-KEPT:])
        self._member.admission.checksums = tuple(checksum for checksum, _ in self._own.values())
        self._member.peers.offer_changes()
        self._compare()

    def _binding(self, parts: list[str]) -> list[str]:
        return [p for p in parts if p.startswith(RESULTS) == self._application.RESULTS_ARE_BINDING]

    def _compare(self) -> None:
        if self._node.refusal is not None:
            return
        offered = self._compared = self._offered()
        size = len(numbers_in(self._node.server.configuration))
        for own, peers in self._own.values():
            for peer, checksums in offered.items():
                for theirs in checksums:
                    if theirs.index == own.index:
                        peers[peer] = theirs
            differences = {peer: _differ(own, theirs) for peer, theirs in peers.items()}
            others = {p: parts for p in peers if (parts := self._binding(differences[p]))}
            if others and 2 * len(others) >= size:
                self._on_diverged(self._explain(own, others))
                return
            self._log(own, differences)
            disputed = {part for parts in others.values() for part in parts}
            supporters = [
                peer
                for peer, theirs in peers.items()
                if peer not in others and disputed <= theirs.parts.keys()
            ]
            if 2 * (1 + len(supporters)) > size:
                self._agree(own)
            elif others:
                self.dispute = self._explain(own, others)

    def _log(self, own: Checksum, differences: dict[ServerId, list[str]]) -> None:
        for peer, parts in differences.items():
            if parts and (peer, _list(parts)) not in self._logged:
                self._logged.add((peer, _list(parts)))
                self.warning = self._explain(own, {peer: parts})
                log.error("%s", self.warning)

    def _agree(self, own: Checksum) -> None:
        self.dispute = ""
        if own.index > self.agreed_index:
            self.agreed_index = own.index
            self.saving += 1
            self._member.files.write_in_background(partial(_save, self._path, own), self._on_saved)

    def _on_saved(self, _: bool) -> None:
        self.saving -= 1

    def _explain(self, own: Checksum, others: dict[ServerId, list[str]]) -> str:
        parts = _list([part for differing in others.values() for part in differing])
        peers = " and ".join(f"n{peer}" for peer in sorted(others))
        after = self.agreed_index if self.agreed_index < own.index else 0
        commands = self._application.suspects(after)
        return (
            f"the copy of n{self._member.settings.member} has diverged from {peers} in its {parts}"
            f", in log entries {after + 1} to {own.index}{commands and f' (commands: {commands})'}"
        )


def _differ(own: Checksum, theirs: Checksum) -> list[str]:
    """Return the names of the parts of the state, such as fields, whose two checksums differ.

    Only parts that both have are compared. In a part's name, a version follows the colon.
    """
    return [name for name, value in own.parts.items() if theirs.parts.get(name, value) != value]


def _list(parts: list[str]) -> str:
    return ", ".join(sorted({part.partition(":")[0] for part in parts}))


def _save(path: Path, checksum: Checksum) -> None:
    """Store the last state checksum on which the members agreed, to compare after a restart.

    It is not fsynced: losing it only skips one comparison.
    """
    with suppress(OSError):
        path.with_suffix(".new").write_bytes(msgspec.json.encode(checksum))
        path.with_suffix(".new").rename(path)


def _load(path: Path) -> Checksum | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Checksum)
    except (OSError, ValueError, msgspec.DecodeError):
        return None
