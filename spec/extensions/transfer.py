"""Leadership transfer (D3.10): a leader brings another server up to date, and lets it take over."""

from collections.abc import Callable, Sequence

from spec._util.fast_replace import replace
from spec.events import (
    Effects,
    ResetElectionTimer,
    Send,
    TransferAborted,
    TransferRefused,
    TransferStarted,
)
from spec.extensions.leases import without_lease
from spec.log import last_index
from spec.messages import TimeoutNow
from spec.options import Options
from spec.quorum import members
from spec.state import Leader, Server, ServerId


def on_transfer_leadership(
    options: Options,
    server: Server,
    to: ServerId,
    replicate_to: Callable[[Options, Server, ServerId], Effects],
) -> tuple[Server, Effects]:
    """Stop accepting commands, and bring server ``to`` up to date."""
    if reason := why_no_transfer(server, to):
        return server, (TransferRefused(reason=reason),)
    server = with_transfer(server, to)
    started = (TransferStarted(to=to), ResetElectionTimer())
    return server, (*started, *replicate_to(options, server, to), *timeout_now(server))


def why_no_transfer(server: Server, to: ServerId) -> str:
    """Return why leadership cannot be transferred to ``to`` now; empty if it can."""
    if not isinstance(server.role, Leader):
        return "this server is not the leader"
    if to == server.server_id:
        return "this server leads already"
    if to not in members(server.configuration):
        return "only a member can lead"
    if server.role.transferring_to is not None:
        return "a transfer is in progress"
    return ""


def timeout_now(server: Server) -> Effects:
    """Return TimeoutNow to the target of the transfer, once that has the whole log."""
    to = transfer_target(server)
    if to is None or not is_target_up_to_date(server):
        return ()
    return (Send(to=to, message=TimeoutNow(term=server.current_term)),)


def is_target_up_to_date(server: Server) -> bool:
    """Return whether the target of the transfer has the leader's whole log."""
    match server.role:
        case Leader(transferring_to=int() as to, match_index=match_index):
            return match_index.get(to) == last_index(server.log)
        case _:
            return False


def on_timeout_now(
    options: Options, server: Server, start_election: Callable[..., tuple[Server, Effects]]
) -> tuple[Server, Effects]:
    """Start an election at once, because the leader asks for it."""
    if isinstance(server.role, Leader):
        return server, ()
    return start_election(options, server, transfer=True)


def abort_transfer(server: Server) -> tuple[Server, Effects]:
    """Abort a transfer that is not complete after an election timeout, and remain leader."""
    to = transfer_target(server)
    if to is None:
        return server, ()
    return with_transfer(server, None), (TransferAborted(to=to),)


def with_transfer(server: Server, to: ServerId | None) -> Server:
    """Set the server to which a leader is transferring leadership, or clear it with ``None``.

    It has no leases for the rest of its term, since a late TimeoutNow starts an election that all
    servers accept (D6.4.1).
    """
    assert isinstance(server.role, Leader), "only a leader transfers leadership"
    reads = server.role.reads
    if reads.lease_runs is not None:
        reads = replace(without_lease(reads), lease_runs=None)
    return replace(server, role=replace(server.role, transferring_to=to, reads=reads, missed=0))


def transfer_target(server: Server) -> ServerId | None:
    """Return the server to which this one is transferring its leadership."""
    return server.role.transferring_to if isinstance(server.role, Leader) else None


def successors(server: Server) -> Sequence[ServerId]:
    """Return the other members by descending match_index; the first can take over soonest."""
    assert isinstance(server.role, Leader), "only a leader transfers leadership"
    match_index = server.role.match_index
    others = [i for i in members(server.configuration) if i != server.server_id]
    return sorted(others, key=lambda i: -match_index[i])
