"""Client sessions: the state machine executes a retried command only once (§8, D6.3).

A client without a response sends its command again, perhaps to another leader, so the command may
be in the log twice. Each client numbers its commands. The state machine remembers the latest number
of each client and its result, and answers a repeated number with that result. The table is part of
the state machine: every server builds the same one from the same log, and snapshots contain it.

``recognise`` is the rule, for clients with any number of commands in progress. ``StateMachine`` is
the smallest machine that uses it: it counts the commands that take effect, and its clients have one
command in progress at a time.
"""

import json
from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import assert_never

from spec.state import ClientId, Command, Entry, RequestId


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientCommand(Command):
    """A command with a client ID and serial number, which all its retries share (D6.3)."""

    request_id: RequestId


@dataclass(frozen=True, slots=True, kw_only=True)
class Fresh:
    """The command has not been applied: apply it, and remember its result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Repeated:
    """The command has already been applied: respond with the stored result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outdated:
    """The client has sent later commands: it needs no response, and the result is forgotten."""


Recognised = Fresh | Repeated | Outdated


def recognise(oldest: int, done: Container[int], serial_number: int) -> Recognised:
    """Classify a command as fresh, repeated or outdated.

    ``done`` holds the serial numbers whose results are stored. Results before ``oldest`` have been
    discarded, because the client no longer waits for them.
    """
    if serial_number < oldest:
        return Outdated()
    return Repeated() if serial_number in done else Fresh()


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """The latest command of a client, and its result."""

    request_id: RequestId
    result: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StateMachine:
    """A minimal state machine with client sessions: a counter of executed commands (§8, D6.3).

    The result of a command is the new count.
    """

    count: int = 0
    sessions: tuple[Session, ...] = ()
    """One for each client, ascending."""


def session_of(machine: StateMachine, client_id: ClientId) -> Session | None:
    """Return the session of a client, or ``None``."""
    return next((s for s in machine.sessions if s.request_id.client_id == client_id), None)


def apply_command(machine: StateMachine, command: Command) -> tuple[StateMachine, int | None]:
    """Apply a command unless it is a retry; return the machine and the command's result.

    The result is ``None`` if the command has no client, or its client has sent a later one.
    """
    if not isinstance(command, ClientCommand):
        return StateMachine(count=machine.count + 1, sessions=machine.sessions), None
    request_id = command.request_id
    session = session_of(machine, request_id.client_id)
    latest = session.request_id.serial_number if session else 0
    match known := recognise(latest, {latest} if session else (), request_id.serial_number):
        case Fresh():
            return _execute(machine, request_id)
        case Repeated():
            assert session is not None, "a repeated command has a session"
            return machine, session.result
        case Outdated():
            return machine, None
        case _:
            assert_never(known)


def _execute(machine: StateMachine, request_id: RequestId) -> tuple[StateMachine, int]:
    result = machine.count + 1
    others = [s for s in machine.sessions if s.request_id.client_id != request_id.client_id]
    sessions = [*others, Session(request_id=request_id, result=result)]
    sessions.sort(key=lambda session: session.request_id.client_id)
    return StateMachine(count=result, sessions=tuple(sessions)), result


def apply_entries(machine: StateMachine, entries: Iterable[Entry]) -> StateMachine:
    """Return the machine after entries; those without a command do not change it."""
    for entry in entries:
        if isinstance(entry.payload, Command):
            machine, _ = apply_command(machine, entry.payload)
    return machine


def snapshot_data(machine: StateMachine) -> bytes:
    """Return the machine as data for a snapshot, with its sessions: retries may still come (§8)."""
    sessions = [
        [s.request_id.client_id, s.request_id.serial_number, s.result] for s in machine.sessions
    ]
    return json.dumps([machine.count, sessions]).encode()


def restored(data: bytes) -> StateMachine:
    """Return the machine from the data of a snapshot."""
    count, sessions = json.loads(data)
    return StateMachine(
        count=count,
        sessions=tuple(
            Session(
                request_id=RequestId(client_id=client_id, serial_number=serial_number),
                result=result,
            )
            for client_id, serial_number, result in sessions
        ),
    )
