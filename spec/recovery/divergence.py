"""Detecting that two logs have diverged, from short summaries that outlive compaction (§5.3, §7).

Raft rules divergence out, but a stale copy of a data directory can vote again. That may elect

* a leader that lacks committed entries. The ``History`` of committed terms shows this.
* a second leader of one term. Its entries have the same indices and terms as the first one's, so
  the consistency check of AppendEntries accepts them. The ``Opening`` of the term shows this.
"""

from itertools import groupby
from typing import NamedTuple, assert_never
from zlib import crc32

from spec.log import base_index, base_term, entry_at, first_of_term, last_index, last_term, term_at
from spec.messages import AppendEntries
from spec.state import Command, Configuration, Index, Leader, Log, NoOp, Payload, Server, Term

TERMS_KEPT = 128
"""A divergence in older terms is not detected."""

# --- The terms of committed entries -------------------------------------------------------------

Position = tuple[Index, Term]
"""The index and the term of a committed entry."""
History = tuple[Position, ...]
"""The first and the last known committed entry of each term, in log order."""
START: Position = Index(0), Term(0)


def extended_history(history: History, server: Server) -> History:
    """Return the history with the entries that the server has committed since (§5.3)."""
    if _end(history) >= server.commit_index:
        return history
    log, positions = server.log, list[Position]()
    index = Index(max(_end(history), base_index(log), 1))
    while index <= server.commit_index:
        term = term_at(log, index)
        assert term is not None, "a committed entry is in the log, or ends its snapshot"
        end = Index(min(first_of_term(log, Term(term + 1)) - 1, server.commit_index))
        positions += [(index, term), (end, term)]
        index = Index(end + 1)
    return _condensed([*history, *positions])


def merged_history(history: History, other: History) -> History:
    """Fill the gaps that an installed snapshot has left, from a history that agrees (§7)."""
    if history[:-1] == other[:-1]:
        return history
    end = _end(history)
    return _condensed([*history, *(position for position in other if position[0] <= end)])


def is_superseded(history: History, other: History) -> bool:
    """Return whether ``other`` has a later term than ``history`` at the same or a lower index.

    Terms never decrease along a log (§5.3), so the two cannot then describe the same log.
    """
    rest, latest = list(reversed(other)), Term(0)
    for index, term in history:
        while rest and rest[-1][0] <= index:
            latest = max(latest, rest.pop()[1])
        if latest > term:
            return True
    return False


def contradict(one: History, other: History) -> bool:
    """Return whether two histories cannot describe the same log (§5.4.3)."""
    if one == other:
        return False
    if one[:-2] == other[:-2]:  # the usual case: only the latest term can differ
        one, other = one[-2:], other[-2:]
    return is_superseded(one, other) or is_superseded(other, one)


def overwrites_committed(history: History, server: Server, request: AppendEntries) -> bool:
    """Return whether a current leader's request would overwrite a committed entry (§5.4.3).

    The leader's history does not show that until it has committed its own entries.
    """
    committed = max(server.commit_index, _end(history))
    if request.prev_log_index >= committed or request.term < server.current_term:
        return False
    numbered = enumerate(request.entries, start=request.prev_log_index + 1)
    sent = _condensed([(Index(index), entry.term) for index, entry in numbered])
    return bool(sent) and contradict(extended_history(history, server), sent)


def _end(history: History) -> Index:
    return history[-1][0] if history else Index(0)


def _condensed(positions: list[Position]) -> History:
    """Shorten a list of (index, term) pairs to the first and the last pair of each recent term."""
    runs = [list(run) for _, run in groupby(sorted(positions), key=lambda position: position[1])]
    return tuple(sorted({end for run in runs for end in (run[0], run[-1])}))[-2 * TERMS_KEPT :]


# --- The first entries of each term -------------------------------------------------------------


class Opening(NamedTuple):
    """A term's entries up to its first command, committed or not, and who wrote them.

    The leader's nonce travels beside the log, so that earlier releases can read the entries. Where
    it is unknown the checksums decide: a command contains the time at which it was proposed.
    """

    term: Term
    first_index: Index
    checksums: tuple[int, ...] = ()
    is_complete: bool = False
    """Whether the last checksum is that of a command."""
    nonce: int = 0
    """The random number of the leader's process; 0 if unknown, or while there is no command."""


Openings = tuple[Opening, ...]


def openings_of(log: Log, known: Openings) -> Openings:
    """Return the openings of a log; ``known`` has those of an earlier state of it (§5.3)."""
    if are_current(log, known):
        return known
    kept = (_truncated(opening, log) for opening in known)
    found = {opening.term: _extended(opening, log) for opening in kept if opening.checksums}
    index = last_index(log)
    while (entry := entry_at(log, index)) and entry.term > base_term(log):
        if entry.term in found:
            break  # and so are all earlier terms
        first = first_of_term(log, entry.term)
        found[entry.term] = _extended(Opening(term=entry.term, first_index=first), log)
        index = Index(first - 1)
    return tuple(found[term] for term in sorted(found))[-TERMS_KEPT:]


def signed(openings: Openings, server: Server, nonce: int) -> Openings:
    """Let a leader add its random number to the opening of its term (§5.2)."""
    if not openings or not isinstance(server.role, Leader):
        return openings
    last = openings[-1]
    if last.term != server.current_term or not last.is_complete or last.nonce:
        return openings
    return (*openings[:-1], last._replace(nonce=nonce))


def are_current(log: Log, known: Openings) -> bool:
    """Return whether the openings end with the complete one of the log's last term (§5.3)."""
    if not known:
        return False
    last = known[-1]
    is_in_log = last.first_index + len(last.checksums) - 1 <= last_index(log)
    return last.is_complete and last.term == last_term(log) and is_in_log


def merged_openings(log: Log, own: Openings, other: Openings) -> Openings:
    """Add nonces, and the openings that a snapshot covers, from a log that agrees (§7)."""
    if own == other:
        return own
    with_nonce = {opening._replace(nonce=0): opening for opening in other}
    own = tuple(with_nonce.get(opening, opening) for opening in own)
    covered = [
        opening
        for opening in sorted(set(other) - set(own))
        if opening.first_index <= base_index(log)
    ]
    kept = [*own, *(_extended(_truncated(opening, log), log) for opening in covered)]
    longest_last = sorted(kept, key=lambda opening: (len(opening.checksums), opening.nonce))
    by_term = {opening.term: opening for opening in longest_last if opening.checksums}
    return tuple(sorted(by_term.values()))[-TERMS_KEPT:]


def have_different_leaders(one: Openings, other: Openings) -> bool:
    """Return whether two logs have entries of one term from different leaders (§5.2)."""
    if one == other:
        return False
    if one[:-1] == other[:-1]:  # the usual case: only the latest term can differ
        one, other = one[-1:], other[-1:]
    by_term = {opening.term: opening for opening in other}
    return any(_differ(own, by_term[own.term]) for own in one if own.term in by_term)


def _differ(one: Opening, other: Opening) -> bool:
    if one.nonce and other.nonce and one.nonce != other.nonce:
        return True
    shared = min(len(one.checksums), len(other.checksums))
    return (
        one.first_index != other.first_index or one.checksums[:shared] != other.checksums[:shared]
    )


def _truncated(opening: Opening, log: Log) -> Opening:
    """Return an opening without the entries that the log has lost in a conflict or a crash."""
    while opening.checksums:
        last = Index(opening.first_index + len(opening.checksums) - 1)
        is_compacted = last < base_index(log) and opening.term <= base_term(log)
        if is_compacted or term_at(log, last) == opening.term:
            break
        opening = opening._replace(checksums=opening.checksums[:-1], is_complete=False, nonce=0)
    return opening


def _extended(opening: Opening, log: Log) -> Opening:
    while not opening.is_complete:
        entry = entry_at(log, Index(opening.first_index + len(opening.checksums)))
        if entry is None or entry.term != opening.term:
            break
        opening = opening._replace(
            checksums=(*opening.checksums, _checksum(entry.payload)),
            is_complete=isinstance(entry.payload, Command),
        )
    return opening


def _checksum(payload: Payload) -> int:
    match payload:
        case Command(data=data):
            return crc32(data)
        case Configuration(old=old, new=new):
            return crc32(f"{sorted(old)} {sorted(new or ())}".encode())
        case NoOp():
            return 0
        case _:
            assert_never(payload)
