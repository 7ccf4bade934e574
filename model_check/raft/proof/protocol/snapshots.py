"""Extend the abstract protocol with log compaction (§7).

The abstract state keeps compacted entries as history, and no action reads them. A snapshot *is* the
state after those entries. InstallSnapshot is a request that carries the log from its first entry up
to an index that the leader has committed.
"""

from dataclasses import dataclass
from functools import partial
from typing import Annotated, Self

from model_check.raft.proof.logic import (
    Formula,
    Index,
    Request,
    Server,
    all_of,
    choose,
    larger,
    negation,
)
from model_check.raft.proof.protocol.actions import Action, Effect, accepted, acknowledging
from model_check.raft.proof.protocol.lemmas import Lemma, register
from model_check.raft.proof.protocol.state import Function, State


@dataclass(frozen=True, kw_only=True)
class SnapshotState(State):
    """A state of Raft with log compaction."""

    last_included_index: Annotated[Function, (Server,), Index]
    """The last index that a server's snapshot covers."""

    def compacted(self, server: Server) -> Index:
        """Return the last index that the server's snapshot covers."""
        return self.last_included_index(server)

    def initial(self) -> Self:
        """Return the initial state, in which no server has a snapshot."""
        return super().initial().put(last_included_index=0)


LEMMAS: list[Lemma] = []
lemma = partial(register, LEMMAS)


def take_snapshot(s: SnapshotState, n: Server, index: Index) -> Effect:
    """Replace committed entries by a snapshot (§7)."""
    return Effect(
        {"forward": s.last_included_index(n) <= index, "committed": index <= s.commit_index(n)},
        s.put(n, last_included_index=index),
    )


def _installs(s: SnapshotState, n: Server, m: Request) -> dict[str, Formula]:
    """Return the guards that the request is a snapshot: a committed prefix of the log."""
    return {
        "sent": s.append_sent(m),
        "own term": s.request_term(m) == s.current_term(n),
        "whole": s.prev_log_index(m) == 0,
        "committed": s.final_index(m) <= s.leader_commit(m),
    }


def _has_last_entry(s: SnapshotState, n: Server, m: Request) -> Formula:
    last = s.final_index(m)
    return all_of(last <= s.last_index(n), s.entry_term(n, last) == s.sent_term(m, last))


def _installed(s: SnapshotState, n: Server, m: Request) -> SnapshotState:
    """Return the state with the snapshot installed, committed and acknowledged."""
    last = s.final_index(m)
    installed = larger(s.last_included_index(n), last)
    return accepted(s, n, m, last).put(n, last_included_index=installed)


def ignore_snapshot(s: SnapshotState, n: Server, m: Request) -> Effect:
    """Acknowledge, but do not install, a snapshot within the commit index (§7, Figure 13)."""
    return Effect(
        {
            "sent": s.append_sent(m),
            "own term": s.request_term(m) == s.current_term(n),
            "nothing new": s.final_index(m) <= s.commit_index(n),
        },
        acknowledging(s, n, m),
    )


def install_and_keep_log(s: SnapshotState, n: Server, m: Request) -> Effect:
    """Install a snapshot whose last entry is in the log; keep later entries (§7, Figure 13)."""
    return Effect(
        _installs(s, n, m) | {"has the last entry": _has_last_entry(s, n, m)},
        _installed(s, n, m),
        mention=[s.sent_term(m, s.final_index(m))],
    )


def install_and_discard_log(s: SnapshotState, n: Server, m: Request) -> Effect:
    """Install a snapshot whose last entry is not in the log; discard the log (§7, Figure 13)."""
    last = s.final_index(m)
    return Effect(
        _installs(s, n, m)
        | {
            "newer": last > s.last_included_index(n),
            "lacks the last entry": negation(_has_last_entry(s, n, m)),
        },
        _installed(s, n, m).put(
            n,
            last_index=last,
            entry_term=lambda i: choose(i <= last, s.sent_term(m, i), s.entry_term(n, i)),
            entry_value=lambda i: choose(i <= last, s.sent_value(m, i), s.entry_value(n, i)),
        ),
        mention=[s.sent_term(m, last)],
    )


ACTIONS: tuple[Action, ...] = (
    take_snapshot,
    ignore_snapshot,
    install_and_keep_log,
    install_and_discard_log,
)


@lemma("§7", lambda s, n: [(s.last_included_index(n),)])
def snapshots_are_committed(s: SnapshotState, n: Server) -> Formula:
    """A snapshot covers only committed entries."""
    return all_of(s.last_included_index(n) >= 0, s.last_included_index(n) <= s.commit_index(n))
