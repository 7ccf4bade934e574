"""Clients (§8, D6): their requests, the servers' responses, and what a client observes.

A client sends each request to all servers at once. Since the network delivers each message at any
time or never, this covers every way to ask one server after another. When a read begins, the client
notes up to which index it *knows* the log to be applied, from acknowledgements and earlier reads;
the response must reflect at least that index. So linearizability is a property of the steps of one
process.

The driver of a server responds to its clients. If a response must wait, until a command is applied
or a follower has applied enough for a read, the message arrives later: no function here waits.
"""

from dataclasses import dataclass

from spec._util.fast_replace import replace
from spec.driver.sessions import (
    ClientCommand,
    StateMachine,
    apply_command,
    apply_entries,
    restored,
    snapshot_data,
)
from spec.events import ReadReady
from spec.log import base_index, entries_from, entry_at, term_at
from spec.properties.history_variables import remembered
from spec.state import ClientId, Command, Index, RequestId, Server, Term

# --- Messages -----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class InvokeRead:
    """A client's read request, which it repeats until it gets a response."""

    read_id: RequestId


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadAnswer:
    """The response to a read: the state after the entry at ``index``."""

    read_id: RequestId
    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class Acknowledged:
    """A message to a client: the writes up to ``index`` are applied and were acknowledged."""

    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class InvokeCommand:
    """A client's command, which it repeats until it gets a response."""

    request_id: RequestId


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandAccepted:
    """A leader's notice to a client that its command was appended at ``index``, in ``term``."""

    request_id: RequestId
    term: Term
    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitCommand:
    """A client's request for the outcome of its command, to the server that has appended it."""

    request_id: RequestId
    term: Term
    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandAnswer:
    """The response to a client's command: its result, and the log index that was applied."""

    request_id: RequestId
    result: int
    index: Index


ToServer = InvokeRead | InvokeCommand | AwaitCommand
ToClient = ReadAnswer | Acknowledged | CommandAccepted | CommandAnswer
ClientMessage = ToServer | ToClient


# --- A client -----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Client:
    """A client with at most one read and one command in progress, and what it has observed."""

    client_id: ClientId
    known: Index
    """The highest index that it knows to be applied, from acknowledgements and reads."""
    reads: int = 0
    """The number of reads started."""
    floor: Index | None = None
    """The value of ``known`` when the pending read began; ``None`` if no read is pending."""
    commands: int = 0
    """The number of commands started, which is the serial number of the latest one."""
    waits: bool = False
    """Whether the latest command is pending."""


def read_id(client: Client) -> RequestId:
    """Return the ID of the client's last read."""
    return RequestId(client_id=client.client_id, serial_number=client.reads)


def command_id(client: Client) -> RequestId:
    """Return the ID of the client's last command."""
    return RequestId(client_id=client.client_id, serial_number=client.commands)


def begin_read(client: Client) -> tuple[Client, InvokeRead]:
    """Start a read, which must reflect every write that the client has observed."""
    assert client.floor is None, "one read at a time"
    client = replace(client, reads=client.reads + 1, floor=client.known)
    return client, InvokeRead(read_id=read_id(client))


def begin_command(client: Client) -> tuple[Client, InvokeCommand]:
    """Start a command with the next serial number, which its retries keep (D6.3)."""
    assert not client.waits, "one command at a time"
    client = replace(client, commands=client.commands + 1, waits=True)
    return client, InvokeCommand(request_id=command_id(client))


def is_awaited(client: Client, message: ToClient) -> bool:
    """Return whether the client waits for this response, or learns something new from it."""
    match message:
        case ReadAnswer():
            return client.floor is not None and message.read_id == read_id(client)
        case Acknowledged(index=index):
            return index > client.known
        case CommandAccepted() | CommandAnswer():
            return client.waits and message.request_id == command_id(client)


def hear(client: Client, message: ToClient) -> Client:
    """Return the client after a message; it ignores responses for which it does not wait."""
    if not is_awaited(client, message):
        return client
    match message:
        case ReadAnswer(index=index):
            return replace(client, floor=None, known=max(client.known, index))
        case Acknowledged(index=index):
            return replace(client, known=index)
        case CommandAccepted():
            return client
        case CommandAnswer(index=index):
            return replace(client, waits=False, known=max(client.known, index))


def new_client(client_id: ClientId) -> Client:
    """Return a client in its initial state."""
    return Client(client_id=client_id, known=Index(0))


# --- How a server's driver responds to clients --------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class TookEffect:
    """A leader has applied a client's command, with this result."""

    request_id: RequestId
    result: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Answered:
    """A client got this result for its command."""

    request_id: RequestId
    result: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Failed:
    """A client was notified that its entry at ``index``, of ``term``, has failed."""

    term: Term
    index: Index


ClientFact = TookEffect | Answered | Failed


def answer_to_read(server: Server, ready: ReadReady) -> ReadAnswer | None:
    """Return the response to a read, once all entries that it must see are applied (D6.4).

    Entries that are known to be committed count as applied.
    """
    if ready.read_index > server.commit_index:
        return None
    return ReadAnswer(read_id=ready.read_id, index=server.commit_index)


def answer_to_command(server: Server, waiting: AwaitCommand) -> CommandAnswer | Failed | None:
    """Return the response to a command, once the entry that holds it is applied (§8).

    That entry has the same index *and term*. If another term is committed at the index, and only
    then, the entry has failed. A deposed leader does not know whether it has failed, and neither
    does a server that has discarded the entry (§7); then the client must ask again.
    """
    if waiting.index > server.commit_index:
        return None
    if waiting.index < base_index(server.log):
        return None
    if term_at(server.log, waiting.index) != waiting.term:
        return Failed(term=waiting.term, index=waiting.index)
    result = result_at(server, waiting.index)
    if result is None:
        return None
    return CommandAnswer(request_id=waiting.request_id, result=result, index=waiting.index)


def machine_at(server: Server, index: Index) -> StateMachine:
    """Return a server's state machine after the entry at ``index``, at or after its snapshot."""
    snapshot = server.log.snapshot
    base = base_index(server.log)
    machine = restored(snapshot.data.rpartition(b"\n")[2]) if snapshot else StateMachine()
    return apply_entries(machine, entries_from(server.log, Index(base + 1), index - base))


def state_at(server: Server, index: Index) -> bytes:
    """Return the data for a snapshot at ``index``: a record of each entry, and the state machine.

    The state machine includes the client sessions (§7, §8).
    """
    machine = snapshot_data(machine_at(server, index))
    return b"\n".join((remembered(server.log, index), machine))


def result_at(server: Server, index: Index) -> int | None:
    """Return the result of the client's command at ``index``; ``None`` if it is not known."""
    entry = entry_at(server.log, index)
    if entry is None or not isinstance(entry.payload, Command):
        return None  # the snapshot covers the entry: the client must ask again
    return apply_command(machine_at(server, Index(index - 1)), entry.payload)[1]


def effects_of(before: Server, after: Server) -> tuple[TookEffect, ...]:
    """Return the commands of clients that have taken effect in a step."""
    done = []
    for index in range(before.commit_index + 1, after.commit_index + 1):
        entry = entry_at(after.log, Index(index))
        if entry is None or not isinstance(entry.payload, ClientCommand):
            continue
        former = machine_at(after, Index(index - 1))
        machine, result = apply_command(former, entry.payload)
        if machine.count > former.count and result is not None:
            done.append(TookEffect(request_id=entry.payload.request_id, result=result))
    return tuple(done)
