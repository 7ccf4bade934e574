"""Log compaction (§7, Figure 13): taking snapshots, and installing those of a leader.

The paper sends a snapshot in chunks; here it is one value, and the transport decides how to send
it.
"""

from collections.abc import Callable

from spec._util.fast_replace import replace
from spec.events import (
    Effects,
    PersistEntries,
    PersistSnapshot,
    RestoreStateMachine,
    Send,
    TakeSnapshot,
)
from spec.extensions.parallel_writes import with_durable_index
from spec.log import base_index, compact, last_index, latest_configuration, splice, term_at
from spec.membership import in_force
from spec.messages import AppendEntriesSuccess, InstallSnapshot
from spec.options import Options
from spec.quorum import members
from spec.state import Configuration, Index, Server, ServerId, Snapshot


def on_take_snapshot(server: Server, event: TakeSnapshot) -> tuple[Server, Effects]:
    """Replace committed entries by a snapshot, unless the log has a later one (§7)."""
    if not can_compact(server, event.last_included_index):
        return server, ()
    snapshot = snapshot_up_to(server, event.last_included_index, event.data)
    return compacted(server, snapshot), (PersistSnapshot(snapshot=snapshot),)


def can_compact(server: Server, index: Index) -> bool:
    """Return whether a snapshot up to ``index`` covers more entries, and has a configuration.

    A server that is being added may not know a configuration yet, so that no other server could
    start from its snapshot.
    """
    configuration = configuration_as_of(server, index)
    return index > base_index(server.log) and bool(members(configuration))


def configuration_as_of(server: Server, index: Index) -> Configuration:
    """Return the latest configuration as of ``index`` (§7)."""
    if server.configuration_index <= index:
        return server.configuration
    return latest_configuration(server.log, index)[0] or server.first_configuration


def snapshot_up_to(server: Server, last_included_index: Index, data: bytes) -> Snapshot:
    """Return a snapshot of what the server has applied up to ``last_included_index`` (§7)."""
    assert last_included_index <= server.commit_index, "only committed entries are ever applied"
    last_included_term = term_at(server.log, last_included_index)
    assert last_included_term is not None, "a committed entry is in the log"
    return Snapshot(
        last_included_index=last_included_index,
        last_included_term=last_included_term,
        configuration=configuration_as_of(server, last_included_index),
        data=data,
    )


def compacted(server: Server, snapshot: Snapshot) -> Server:
    """Return the server after its own snapshot has replaced the entries that it covers (§7)."""
    covered = snapshot.last_included_index
    return replace(
        server,
        log=compact(server.log, snapshot),
        configuration_index=Index(max(server.configuration_index, covered)),
    )


def on_install_snapshot(
    options: Options,
    server: Server,
    request: InstallSnapshot,
    convert_to_follower: Callable[[Options, Server, ServerId], tuple[Server, Effects]],
) -> tuple[Server, Effects]:
    """Handle the InstallSnapshot RPC (Figure 13)."""
    server, heard = convert_to_follower(options, server, request.leader_id)
    server, installed = install(server, request.snapshot)
    if installed:
        first_index = request.snapshot.last_included_index
        server = with_durable_index(options, server, first_index)
    success = AppendEntriesSuccess(
        term=server.current_term, match_index=request.snapshot.last_included_index
    )
    return server, (*installed, *heard, Send(to=request.leader_id, message=success))


def install(server: Server, snapshot: Snapshot) -> tuple[Server, Effects]:
    """Install a leader's snapshot if it covers more than is known to be committed (Figure 13).

    If the log has the last entry of the snapshot, the entries after it stay; otherwise the whole
    log is discarded. A conflicting entry is removed from storage first, so that a crash between the
    two writes cannot leave it after the snapshot.
    """
    index = snapshot.last_included_index
    if index <= server.commit_index:
        return server, ()
    log = server.log
    conflict: Effects = ()
    if term_at(log, index) != snapshot.last_included_term and index <= last_index(log):
        log = splice(log, index, ())
        conflict = (PersistEntries(first_index=index, entries=()),)
    log = compact(log, snapshot)
    configuration, configuration_index = in_force(server.first_configuration, log)
    server = replace(
        server,
        log=log,
        configuration=configuration,
        configuration_index=configuration_index,
        commit_index=index,
    )
    stored = PersistSnapshot(snapshot=snapshot)
    return server, (*conflict, stored, RestoreStateMachine(snapshot=snapshot))
