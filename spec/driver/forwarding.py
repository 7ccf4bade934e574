"""When a follower may forward a client's write to a second leader (D6.2).

A Redis client has no session, so a write that two leaders append is executed twice. The follower
therefore sends it again only if the committed log shows that the first attempt is lost:

1. Only the leader of the term in which the write was forwarded can append it, or of an earlier one.
2. It is appended after the entries that were committed then, and after those of that term.
3. Terms only grow along a log. So if an entry of a later term is committed at the first index that
   the write could have had, or before it, the write is never committed.

The first needs the driver's help. A forwarded write carries no term, so both ends require
``is_same_term``, on links that keep messages in order. And a leader that steps down drops the
forwarded writes that it has not appended yet. For the second, a follower forwards only to the last
leader that it has heard: once it has an entry of its own term, that is no leader of an earlier one.
"""

from dataclasses import dataclass

from spec.log import last_index, last_term, term_at
from spec.state import Index, Server, Term


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """Where in the log a forwarded write can be."""

    last_term: Term
    first_index: Index


def is_same_term(server: Server, peers_last_term: Term | None) -> bool:
    """Return whether writes may pass between the server and a peer, given its last message's term.

    At a leader, this refuses a late write, which was meant for an earlier term. A follower needs it
    too: its response to a pre-vote repeats the term of the request, which may be ahead of its own.
    """
    return peers_last_term == server.current_term


def attempt_of(follower: Server) -> Attempt:
    """Return what is known of a write that is forwarded now."""
    has_leaders_log = last_term(follower.log) == follower.current_term
    before = last_index(follower.log) if has_leaders_log else follower.commit_index
    return Attempt(last_term=follower.current_term, first_index=Index(before + 1))


def is_lost(attempt: Attempt, follower: Server) -> bool:
    """Return whether the write is not committed, and never will be."""
    return _has_later_term(attempt, follower, min(attempt.first_index, follower.commit_index))


def is_decided(attempt: Attempt, follower: Server) -> bool:
    """Return whether the write is committed already or never, so that it overtakes no later one."""
    return _has_later_term(attempt, follower, follower.commit_index)


def _has_later_term(attempt: Attempt, follower: Server, index: Index) -> bool:
    term = term_at(follower.log, index)  # a snapshot may have replaced the entry
    return term is not None and term > attempt.last_term
