"""What is wrong with a member's data or with its addresses; servers and replicas both log it."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator
from errno import EMFILE

from impl.member import Member
from impl.node.node import FORGETFUL
from impl.peers.health import Problem
from impl.peers.transport import ONE_WAY
from spec.quorum import is_member

log = logging.getLogger(__name__)

DISK_HANGS_S = 2.0
LASTS_S = 2.0
"""What is over sooner, as at a start, is not logged."""


class ProblemLog:
    """Logs each problem once when it has lasted for a while, and once when it ends."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}
        self._logged: dict[str, str] = {}

    def note(self, now: float, errors: Iterable[Problem], warnings: Iterable[Problem] = ()) -> None:
        """These are all there are now."""
        found = {_name(problem): (logging.WARNING, problem.text) for problem in warnings}
        found |= {_name(problem): (logging.ERROR, problem.text) for problem in errors}
        self._since = {kind: self._since.get(kind, now) for kind in found}
        for kind, (level, text) in found.items():
            if kind not in self._logged and now - self._since[kind] >= LASTS_S:
                self._logged[kind] = text
                log.log(level, "%s", text)
        for kind in sorted(self._logged.keys() - found.keys()):
            log.info("no longer: %s", self._logged.pop(kind))


def _name(problem: Problem) -> str:
    """It stays the same while figures in the text change."""
    return " ".join([problem.kind, *problem.text.split()[:2]])


def of_data(member: Member) -> Iterator[Problem]:
    """What keeps it from storing, and who lacks what was stored."""
    node, marks = member.node, member.marks
    yield from _of_disk(member)
    forgetful = {i for i in node.forgetful if is_member(node.server.configuration, i)}
    for peer in sorted({*forgetful, *marks.lost}):
        if not (peer in marks.lost and marks.lost[peer].is_empty):  # that one returns by itself
            yield Problem(kind="lost-data", text=FORGETFUL.format(peer))
    if text := _own_loss(member):
        yield Problem(kind="lost-data", text=text, is_ready=False)


def _own_loss(member: Member) -> str:
    where, peer = member.settings.data_dir, member.marks.missed_by
    if member.storage.gone is not None and member.disk.barred:
        cause = f"was touched, and cannot be opened again ({member.disk.barred})"
        return f"{member.storage.gone} {cause}, so this node writes nothing: mend its disk"
    if member.storage.gone is not None:
        return (
            f"{member.storage.gone} was removed or changed, so this node writes nothing: put it "
            "back, or save a snapshot and start the node again with an empty directory"
        )
    if member.node.contradicted_by is not None:
        return (
            f"n{member.node.contradicted_by} leads without acknowledged writes that {where} has, "
            "so a member has lost data: stop this node, and keep them by snapshot save --data-dir"
        )
    if peer is None:
        return ""
    if member.marks.is_empty:
        return (
            f"{where} has no data, but n{peer} knows that this node had some: if it is the right "
            "directory, the leader lets the node begin anew; that needs a quorum of the others"
        )
    return (
        f"{where} lacks data that this node had, as n{peer} knows: it is an older copy, or has "
        "begun anew; stop the node, and start it with the right directory or with an empty one"
    )


def _of_disk(member: Member) -> Iterator[Problem]:
    node, where = member.node, member.settings.data_dir
    if member.storage.gone is not None:
        return
    if member.disk.refusal:
        text = f"the disk of {where} is full: make room, or let another node take its place"
        yield Problem(kind="disk-full", text=text, is_ready=False)
    elif node.disk_busy_s > max(DISK_HANGS_S, 2 * member.disk.usual_s):
        late = f"has not finished a write for {node.disk_busy_s:.0f} s"
        text = f"the disk of {where} {late}: check it"
        yield Problem(kind="disk-hangs", text=text, is_ready=False)
    elif member.disk.barred:
        text = f"the next start would fail: {member.disk.barred}; see its mount, owner and mode"
        if os.strerror(EMFILE) in text:
            text = f"{member.disk.barred}: let the system allow this node more (ulimit -n)"
        yield Problem(kind="disk-barred", text=text)
    elif trouble := node.snapshot_trouble:
        text = f"no snapshot can be stored, so that the log only grows: {trouble}"
        yield Problem(kind="no-snapshot", text=text)
    elif member.storage.lacks_snapshot:
        text = f"the snapshot in {where} is gone or damaged: the node must run until it has another"
        yield Problem(kind="no-snapshot", text=text)
    elif member.disk.usual_s > member.settings.election_timeout_min:
        text = f"the disk of {where} is slow: a write takes {member.disk.usual_s:.2f} s"
        text += "; give the node a disk of its own, or a faster one"
        yield Problem(kind="disk-slow", text=text)


def of_addresses(member: Member) -> Iterator[Problem]:
    """Two processes have one number, or the others look for this one elsewhere."""
    peers, settings = member.peers, member.settings
    twins = {
        each.peer: (str(peers.links[each.peer].address), f"{each.offer.listens_at} on {host}")
        for each in peers.incoming
        if peers.has_twin(each) and each.peer and each.offer
        for host in each.transport.get_extra_info("peername", ("an unknown host",))[:1]
    }
    answers = {i: link.answer for i, link in peers.links.items() if link.answer is not None}
    for answer in answers.values():
        if answer.is_twin:
            twins[settings.member] = answer.looks_at, f"this one, at {settings.peer_address}"
    for number, (one, other) in sorted(twins.items()):
        text = f"two processes say that they are n{number}: {one} and {other}"
        text += "; stop the second, or give it a number of its own and --join"
        yield Problem(kind="twin", text=text, is_ready=number != settings.member)
    away = [i for i, trouble in peers.troubles().items() if trouble == ONE_WAY and i in answers]
    if away and settings.member not in twins:
        places = " and ".join(sorted({answers[i].looks_at or "another address" for i in away}))
        text = (
            f"the others ({', '.join(f'n{i}' for i in away)}) look for n{settings.member} at "
            f"{places} in vain, and it listens at {settings.peer_address}: see --members, "
            "--listen-peers, and what lies between"
        )
        yield Problem(kind="unreachable", text=text, is_ready=member.node.leader_id is not None)
