"""Definitions for a leader's rules: appending to its log, and building its requests (§5.3, §7)."""

from spec.events import Effects, PersistEntries, Send
from spec.extensions.parallel_writes import with_durable_index
from spec.log import append, base_index, entries_from, last_index, term_at
from spec.membership import peers, with_log
from spec.messages import AppendEntries, InstallSnapshot
from spec.options import Options
from spec.state import NO_ROUND, Entry, Index, Leader, Reads, Round, Server, ServerId


def append_to_log(
    options: Options, server: Server, entries: tuple[Entry, ...]
) -> tuple[Server, Effects]:
    """Append entries to the leader's own log, which only ever grows (Leader Append-Only, §5.3)."""
    stored = PersistEntries(first_index=Index(last_index(server.log) + 1), entries=entries)
    server = with_log(server, append(server.log, entries), stored.first_index)
    return with_durable_index(options, server, stored.first_index), (stored,)


def has_committed_in_term(server: Server) -> bool:
    """Return whether a leader has committed an entry of its term, and so all before (§8, D6.4)."""
    return term_at(server.log, server.commit_index) == server.current_term


def heartbeats(server: Server) -> Effects:
    """Return AppendEntries without entries to all other servers (§5.2).

    They refer to the entry before next_index, or to the last one that the snapshot covers.
    """
    assert isinstance(server.role, Leader), "only a leader sends heartbeats"
    for_round = round_in_progress(server.role)
    first = base_index(server.log) + 1
    from_index = {peer: Index(max(i, first)) for peer, i in server.role.next_index.items()}
    return tuple(
        append_entries_to(server, peer, from_index[peer], count=0, for_round=for_round)
        for peer in peers(server)
    )


def send_from(server: Server, peer: ServerId, first_index: Index, count: int | None = None) -> Send:
    """Return the entries from ``first_index`` on, or the snapshot that has replaced them (§7)."""
    snapshot = server.log.snapshot
    if snapshot is None or first_index > snapshot.last_included_index:
        return append_entries_to(server, peer, first_index, count)
    request = InstallSnapshot(
        term=server.current_term, leader_id=server.server_id, snapshot=snapshot
    )
    return Send(to=peer, message=request)


def append_entries_to(
    server: Server,
    peer: ServerId,
    first_index: Index,
    count: int | None = None,
    for_round: Round = NO_ROUND,
) -> Send:
    """Return AppendEntries with ``count`` entries from ``first_index`` on, or with all (§5.3)."""
    prev_log_index = Index(first_index - 1)
    prev_log_term = term_at(server.log, prev_log_index)
    assert prev_log_term is not None, (
        "the entry before them is in the log, or the last one that its snapshot covers"
    )
    request = AppendEntries(
        term=server.current_term,
        leader_id=server.server_id,
        prev_log_index=prev_log_index,
        prev_log_term=prev_log_term,
        entries=entries_from(server.log, first_index, count),
        leader_commit=server.commit_index,
        round=for_round,
    )
    return Send(to=peer, message=request)


def is_in_progress(reads: Reads) -> bool:
    """Return whether a read or a lease depends on responses to the last heartbeat round (D6.4)."""
    return bool(reads.confirming or reads.lease_runs)


def round_in_progress(role: Leader) -> Round:
    """Return the round number for heartbeats; ``NO_ROUND`` if no read or lease needs one (D6.4)."""
    return role.reads.round if is_in_progress(role.reads) else NO_ROUND
