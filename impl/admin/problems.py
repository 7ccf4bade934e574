"""What is wrong with a node, as it and the other members see it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from itertools import chain

from impl.admin.tls import Contexts
from impl.faults import LASTS_S, ProblemLog, of_addresses, of_data
from impl.member import Member
from impl.node.node import Node
from impl.node.requests import Done, outcome_of
from impl.peers.book import Book
from impl.peers.health import Problem
from impl.peers.marks import LOST, MISSES
from impl.peers.transport import Heard
from spec.quorum import is_quorum, members
from spec.state import Leader, Server, ServerId

TRIAL_S = 1.0
AWAY = "start it, mend the network, or replace it, before another member is stopped"


class Trial:
    """A read now and then, as a client would ask: one that waits shows that this node is behind."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._now = asyncio.get_running_loop().time
        self._waits_since: float | None = float("-inf")
        """Since when no read was answered; a node that has just started knows nothing yet."""

    async def go_on(self) -> None:
        """Try until cancelled."""
        while True:
            if self._waits_since is None:
                self._waits_since = self._now()
            if isinstance(await outcome_of(partial(self._node.read, ())), Done):
                self._waits_since = None
            await asyncio.sleep(TRIAL_S)

    @property
    def waits(self) -> bool:
        """Would a client have to wait?"""
        return self._waits_since is not None and self._now() - self._waits_since > LASTS_S


class Problems:
    """Finds what is wrong, tells the other members of it, and logs each change."""

    def __init__(
        self,
        member: Member,
        trial: Trial,
        contexts: Iterable[Contexts | None] = (),
        crowd: Callable[[], tuple[int, str, int] | None] = lambda: None,
    ) -> None:
        """``crowd``: see ``ClientListener.crowd``."""
        self._crowd = crowd
        self._member = member
        self._trial = trial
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
        return tuple(chain(*own, clock, self._files(), self._clients(), slow))

    def of_others(self) -> frozenset[ServerId]:
        """The members that report a problem."""
        heard = self._member.peers.heard
        return frozenset(peer for peer, told in heard.items() if told.health.problems)

    def of_one(self, peer: ServerId) -> str:
        """What a member has last said that is wrong with it."""
        heard = self._member.peers.heard.get(peer)
        return "; ".join(heard.health.problems) if heard else ""

    def tell(self, peer: ServerId) -> tuple[tuple[str, ...], bool]:
        """For ``peer``: what is wrong here, and was the peer removed from the cluster?"""
        texts = tuple(problem.text for problem in self.now())
        return texts, has_removed(self._member.node.server, peer)

    def log_changes(self) -> None:
        """See ``ProblemLog``. That one member is away is no problem of this node, but is logged."""
        member = self._member
        everyone = members(member.node.server.configuration)
        away = [
            Problem(kind="away", text=f"n{peer} cannot be reached ({trouble}): {AWAY}")
            for peer, trouble in member.peers.troubles().items()
            if peer in everyone and trouble not in (LOST, MISSES)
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
        node, peers = self._member.node, self._member.peers
        troubles, configuration = peers.troubles(), node.server.configuration
        everyone = members(configuration)
        if everyone and not is_quorum(configuration, set(everyone) - troubles.keys()):
            yield Problem(kind="no-quorum", text=node.why_no_leader(), is_ready=False)
        elif (
            not everyone and troubles and not self._member.peers.addresses.keys() - troubles.keys()
        ):
            causes = ", ".join(f"n{member} {cause}" for member, cause in troubles.items())
            text = f"no member can be reached: {causes}"
            yield Problem(kind="no-quorum", text=text, is_ready=False)


def has_removed(server: Server, peer: ServerId) -> bool:
    """Does this server lead a cluster to which ``peer`` neither belongs nor is being added?"""
    role = server.role
    if not isinstance(role, Leader):
        return False
    coming = (role.target or frozenset()) | role.learners
    return peer not in members(server.configuration) and peer not in coming


def was_removed(server: Server, book: Book, peer: ServerId) -> bool:
    """Is it known, and belongs no more? Whoever waits to be added knows of no members."""
    everyone, place = members(server.configuration), book.get(peer)
    if not everyone or place is None or isinstance(server.role, Leader):
        return has_removed(server, peer)
    return peer not in everyone and not place.learner


def _removed(node: Node) -> Iterator[Problem]:
    """A node that waits to be added knows of no members yet: it was not removed."""
    server, leader = node.server, node.removed_by
    if leader is not None and members(server.configuration):
        text = (
            f"n{server.server_id} was removed from the cluster, says its leader n{leader}: "
            "stop it; without its data it can be added again"
        )
        yield Problem(kind="removed", text=text, is_ready=False)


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
