"""What is wrong with a node, and whether clients should come to it.

The node itself decides what becomes of a request (``Node.refusal``). All that operators, load
balancers and Sentinel's clients are told beforehand is decided here.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from itertools import chain

from impl.conditions import Problem
from impl.config.tls import Contexts
from impl.health.checks import LASTS_S, ProblemLog, of_addresses, of_data
from impl.health.status import Status
from impl.member import Member
from impl.membership.address_book import Book
from impl.membership.admission import FOREIGN, LOST, OUTDATED, REPLACED
from impl.node.node import Node
from impl.node.requests import NotDone, outcome_of
from impl.store.store import KeyValueStore
from impl.transport.links import Heard
from spec.identity import member_numbers, member_of, numbers_in
from spec.quorum import members
from spec.state import Leader, Server, ServerId

TRIAL_S = 1.0
NEARLY_FULL = 0.8
"""The share of ``maxmemory`` from which a node warns."""
AWAY = "start it, mend the network, or replace it, before another member is stopped"


class Trial:
    """A read now and then, as a client would ask: one that waits shows that this node is behind."""

    def __init__(self, node: Node, on_failure: Callable[[NotDone], None]) -> None:
        """``on_failure`` is called after each read that fails: this node's state may be stale."""
        self._node = node
        self._on_failure = on_failure
        self._now = node.clock.now
        self._began_at = self._now()
        self._waits_since: float | None = float("-inf")
        """Since when no read was answered; a node that has just started knows nothing yet."""

    async def go_on(self) -> None:
        """Try until cancelled."""
        while True:
            if self._waits_since is None:
                self._waits_since = self._now()
            if isinstance(outcome := await outcome_of(partial(self._node.read, ())), NotDone):
                self._on_failure(outcome)
            else:
                self._waits_since = None
            await asyncio.sleep(TRIAL_S)

    @property
    def waits(self) -> bool:
        """Would a client have to wait?"""
        return self._waits_since is not None and self._now() - self._waits_since > LASTS_S

    @property
    def has_failed(self) -> bool:
        """The same, but not in the first moments after a start."""
        return self.waits and self._now() - self._began_at > LASTS_S


class Problems:
    """Finds what is wrong, tells the other members of it, and logs each change."""

    def __init__(
        self,
        member: Member,
        trial: Trial,
        store: KeyValueStore,
        contexts: Iterable[Contexts | None] = (),
        crowd: Callable[[], tuple[int, str, int] | None] = lambda: None,
    ) -> None:
        """``crowd``: see ``ClientListener.crowd``."""
        self._crowd = crowd
        self._member = member
        self._trial = trial
        self._store = store
        self._contexts = [each for each in contexts if each is not None]
        self._settings = member.settings
        self._log = ProblemLog()
        self.unusable = ""
        """What was wrong with the settings when they were last read again."""

    def now(self) -> tuple[Problem, ...]:
        """All that is wrong, each with what to do."""
        member, node = self._member, self._member.node
        slow = _slow(member.peers.heard, self._settings.election_timeout_min / 2)
        clock = filter(None, [node.time.problem])
        own = of_data(member), of_addresses(member), self._quorum(), _removed(node), self._lag()
        return tuple(chain(*own, clock, _memory(self._store), self._files(), self._clients(), slow))

    def of_others(self) -> frozenset[ServerId]:
        """The members that report a problem."""
        heard = self._member.peers.heard
        return frozenset(peer for peer, told in heard.items() if told.health.problems)

    def of_one(self, peer: ServerId) -> str:
        """What a member has last said that is wrong with it."""
        heard = self._member.peers.heard.get(peer)
        return "; ".join(heard.health.problems) if heard else ""

    @property
    def is_lost(self) -> bool:
        """Is more wrong than that an election is under way, as after a start?"""
        return self._trial.has_failed or not all(problem.is_ready for problem in self.now())

    def log_changes(self) -> None:
        """See ``ProblemLog``. That one member is away is no problem of this node, but is logged."""
        member = self._member
        everyone = numbers_in(member.node.server.configuration)
        away = [
            Problem(kind="away", text=f"n{peer} cannot be reached ({trouble}): {AWAY}")
            for peer, trouble in member.peers.troubles().items()
            if peer in everyone and trouble not in (FOREIGN, LOST, OUTDATED, REPLACED)
        ]
        self._log.note(member.node.clock.now(), self.now(), away)

    def _lag(self) -> Iterator[Problem]:
        """There is a leader, and clients would wait in vain."""
        node = self._member.node
        if node.leader_id is not None and not node.leads and self._trial.waits:
            yield Problem(kind="behind", text=node.why_no_leader(), is_ready=False)

    def _clients(self) -> Iterator[Problem]:
        """Whoever comes now is refused."""
        if (crowd := self._crowd()) is not None:
            count, host, theirs = crowd
            remedy = (
                "let the system allow it more open files (ulimit -n)"
                if count < self._settings.max_clients
                else "raise max-clients"
            )
            text = f"it has {count} clients ({theirs} from {host}) and takes no more"
            text = f"{text}: let some close their connections, or {remedy}"
            yield Problem(kind="max-clients", text=text, is_ready=False)

    def _files(self) -> Iterator[Problem]:
        """Connections outlive a certificate, and a process its settings: nobody would notice."""
        now = datetime.fromtimestamp(self._member.node.clock.wall_ms() / 1000, UTC)
        for contexts in self._contexts:
            for paper in contexts.papers:
                if now > paper.replace_by:
                    text = f"{paper.what} is valid until {paper.ends:%Y-%m-%d %H:%M} UTC"
                    text = f"{text}: replace or remove it, and send SIGHUP"
                    is_ready = now <= paper.ends or not paper.is_needed_by_clients
                    yield Problem(kind="certificate", text=text, is_ready=is_ready)
        if self.unusable:
            text = f"the next start would fail: {self.unusable}; mend it, and send SIGHUP"
            yield Problem(kind="settings", text=text)

    def _quorum(self) -> Iterator[Problem]:
        """Too few members can be reached, each for a reason that the text has."""
        node = self._member.node
        reached, causes = node.reach(self._member.peers.addresses)
        if members(node.server.configuration):
            if not node.reaches_quorum:
                yield Problem(kind="no-quorum", text=node.why_no_leader(), is_ready=False)
        elif causes and not reached:
            text = f"no member can be reached: {causes}"
            yield Problem(kind="no-quorum", text=text, is_ready=False)


def why_not_ready(status: Status, contact_within_s: float, serial: bool) -> str:
    """Why clients should go to another node; empty if they need not."""
    if status.stopped:
        return status.stopped
    if serial:
        return ""
    unready = [problem.text for problem in status.problems if not problem.is_ready]
    if unready:
        return "; ".join(unready)
    if not status.members:
        return "this node waits to be added to the cluster"
    if status.quorum_contact_s is None:
        return "no contact with a quorum yet"
    if status.quorum_contact_s > contact_within_s:
        return f"no contact with a quorum for {status.quorum_contact_s:.1f} s"
    if status.leader is None:
        return "no leader is known"
    if not status.voter:
        return "this node is no member of a committed configuration yet"
    return ""


def was_removed(server: Server, book: Book, peer: ServerId) -> bool:
    """Does a peer belong no more? Only a leader says so of one that is not in the book."""
    everyone = numbers_in(server.configuration)
    place, role = book.get(peer), server.role
    if peer in everyone or (place is not None and place.is_coming):
        return False
    if isinstance(role, Leader):
        return peer not in member_numbers((role.target or frozenset()) | role.learners)
    return bool(everyone) and place is not None  # whoever waits to be added knows of no members


def _removed(node: Node) -> Iterator[Problem]:
    """A node that waits to be added knows of no members yet: it was not removed."""
    server, leader = node.server, node.removed_by
    if leader is not None and members(server.configuration):
        text = (
            f"n{member_of(server.server_id)} was removed from the cluster, says its leader "
            f"n{leader}: stop it; without its data it can be added again"
        )
        yield Problem(kind="removed", text=text, is_ready=False)


def _memory(store: KeyValueStore) -> Iterator[Problem]:
    """Warn before the quota is reached. The node stays ready, since reads and deletions work."""
    if 0 < NEARLY_FULL * store.quota < store.used_bytes:
        state = "are" if store.used_bytes > store.quota else "will soon be"
        share = f"{NEARLY_FULL:.0%} of " * (store.used_bytes <= store.quota)
        text = (
            f"the data exceeds {share}maxmemory ({store.quota / 2**20:.0f} MB), and commands that "
            f"add data {state} refused: delete keys, or raise maxmemory on all nodes"
        )
        yield Problem(kind="memory", text=text)


def _slow(heard: Mapping[ServerId, Heard], slow_s: float) -> Iterator[Problem]:
    """Elections fail if votes take longer to come than the next timeout."""
    times = {peer: told.round_trip_s for peer, told in sorted(heard.items())}
    slow = [f"n{peer} in {s:.2f} s" for peer, s in times.items() if s is not None and s > slow_s]
    if slow:
        text = (
            f"messages go to and come back from {', '.join(slow)}: the link is slow, or a machine "
            "is busy; if it stays so, set election-timeout-min to ten times as long on all nodes"
        )
        yield Problem(kind="slow-link", text=text)
