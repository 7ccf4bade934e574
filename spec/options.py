"""The extensions of Figure 2 that can be switched on, and the two profiles."""

from collections.abc import Callable
from dataclasses import dataclass

from spec.events import Effects
from spec.state import Server


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The rules that are in force beyond Figure 2."""

    no_op: bool
    """A new leader appends a blank entry at the start of its term (§8)."""
    parallel_write: bool
    """A leader sends its entries while it writes them, and counts itself once they are durable
    (D10.2.1)."""
    streaming: bool
    """A leader sends entries only on ``Replicate``: pipelining with flow control."""
    fast_backtracking: bool
    """A rejection skips all entries that the follower lacks (§5.3, "if desired")."""
    pre_vote: bool
    """A server asks the others whether they would vote for it before it raises its term (D9.6)."""
    check_quorum: bool
    """A leader steps down if no quorum responds within an election timeout (D6.2), and servers that
    hear a leader disregard RequestVote (§6, D4.2.3)."""
    names_successor: bool = False
    """A leader that removes itself asks its best successor to start an election (D3.10)."""
    single_server_changes: bool = False
    """Membership changes by one server at a time, without a joint configuration (D4.1)."""
    leases: bool = False
    """After a quorum has responded, a leader serves reads without a round trip until its lease ends
    (D6.4.1). Safe only with ``check_quorum``, and if clocks behave as ``LeaseTimeout`` says."""


PAPER = Options(
    no_op=False,
    parallel_write=False,
    streaming=False,
    fast_backtracking=False,
    pre_vote=False,
    check_quorum=False,
)
"""Figure 2, nothing more."""
SERVER = Options(
    no_op=True,
    parallel_write=True,
    streaming=True,
    fast_backtracking=True,
    pre_vote=True,
    check_quorum=True,
    names_successor=True,
)
"""The options with which the server runs by default."""


Rule = Callable[[Options, Server], tuple[Server, Effects]]
"""A rule of Figure 2, which ``spec.raft`` passes to an extension that continues with it."""
