"""The cluster clock: the time that a leader stamps on its entries, and by which locks expire.

**The promise.** Between two committed entries, the log's time advances by no more than real time.

**The invariant.** No server's estimate exceeds the log's time at any entry of its own log, plus the
real time since that entry was stamped. A leader stamps its estimate, so the promise follows.

An estimate keeps the invariant if it runs with a monotonic clock, stands still or goes back. It
jumps forward only to an entry that has just arrived, or to the estimate of a server that has all of
this server's entries. So the log orders the clocks, and no clock is outvoted or averaged. The one
exception is ``from_wall_clocks``.

``model_check.raft.clock_model`` checks these rules. All times are in milliseconds, and ``now`` is
the server's monotonic clock.
"""

from dataclasses import dataclass, replace

from spec.state import Index, Term

LastEntry = tuple[Term, Index]
Bounds = tuple[float, float]
"""The least and the greatest offset that another clock can have from the monotonic one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Estimate:
    """A lower bound on the cluster time."""

    offset: float
    """The estimate minus the monotonic clock."""
    is_known: bool = False
    """Whether it includes the time for which the server was down."""
    raised_to: float = 0
    """The time to which a peer last advanced it."""


def unknown(now: float) -> Estimate:
    """Start from 0: after a restart or a snapshot, nothing tells how old the log's entries are."""
    return Estimate(offset=-now)


def on_entry(own: Estimate, stamp: int, now: float) -> Estimate:
    """Go on from an entry that has arrived, even backwards: its leader may have stood still."""
    return replace(own, offset=stamp - now)


def on_own_entry(own: Estimate, stamp: int, now: float) -> Estimate:
    """Keep the time for which a leader prepared an entry, unless it has jumped meanwhile."""
    return on_entry(own, stamp, now) if stamp < own.raised_to else own


def not_before(own: Estimate, log_time: int, now: float) -> Estimate:
    """Advance to a time that the server's own log has reached."""
    return replace(own, offset=max(own.offset, log_time - now))


def covers(theirs: LastEntry, mine: LastEntry) -> bool:
    """Return whether a peer's log has all entries of this server's, by Log Matching (§5.3).

    Being more up to date (§5.4.1) is not enough: such a log may lack this server's last entries.
    """
    their_term, their_index = theirs
    my_term, my_index = mine
    return their_term == my_term and their_index >= my_index


def on_peer(own: Estimate, theirs: Bounds, now: float) -> Estimate:
    """Advance to the known estimate of a peer whose log covers this one."""
    low, _ = theirs
    if low <= own.offset:
        return replace(own, is_known=True)
    return Estimate(offset=low, is_known=True, raised_to=low + now)


def on_leader(own: Estimate, theirs: Bounds, now: float) -> Estimate:
    """Also go back to a leader: a read would wait for an expiry that it does not log yet."""
    _, high = theirs
    return on_peer(replace(own, offset=min(own.offset, high)), theirs, now)


def adjusted(own: Estimate, by: float) -> Estimate:
    """Go back by any amount, or forward by as little as a clock's rate may be wrong."""
    return replace(own, offset=own.offset + by)


def from_wall_clocks(own: Estimate, offset: float) -> Estimate:
    """Count the downtime, if nobody knows the time. This trusts the wall clocks."""
    return Estimate(offset=max(own.offset, offset), is_known=True)
