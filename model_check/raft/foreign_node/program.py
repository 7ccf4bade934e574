"""A node in any language: a program that answers each line of JSON with one line.

A process cannot be copied. So a saved node is the requests since its start, which are replayed, and
its ``fingerprint`` says which of those lists lead to the same state.
"""

import atexit
import json
import os
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import msgspec

from model_check.core.errors import ModelError
from model_check.model import Omission
from model_check.raft.foreign_node.process import Process, ProgramEnded, shown
from model_check.raft.foreign_node.protocol import Send, Start

Requests = tuple[bytes, ...]
NO_FINGERPRINT = (
    'a search needs a "fingerprint" in each reply of {}: any JSON that has all its memory, such as '
    "the node's whole structure; without one, use python -m model_check test-node"
)


class Effect(msgspec.Struct, forbid_unknown_fields=True):
    """A write to the disk, a message, or the answer to a read."""

    store: Any = msgspec.UNSET
    to: str = ""
    message: Any = None
    read: int | None = None
    index: int = 0


class Reply(msgspec.Struct, forbid_unknown_fields=True):
    """The line with which a program answers a request."""

    state: dict[str, Any]
    effects: list[Effect] | None = None
    actions: list[str] | None = None
    fingerprint: Any = None


class Server:
    """The process of one server. Each request to start makes it forget all before."""

    def __init__(self, command: tuple[str, ...]) -> None:
        self._command = command
        self._processes: dict[int, Process] = {}
        """By the ID of their parent: a forked worker needs its own."""
        self._given: Requests = ()
        self.way_to: dict[str, Requests] = {}
        """The first requests that have led to each saved state."""

    def reply(self, requests: Requests) -> Reply:
        """Return the reply to the last request, after replaying the others if that is necessary."""
        if (process := self._processes.get(os.getpid())) is None:
            process = self._processes[os.getpid()] = Process(self._command)
            self._given = ()
        missing = requests[-1:] if requests[:-1] == self._given else requests
        try:
            *_, line = map(process.ask, missing)
            reply = _reply_in(line, process)
        except BaseException:  # also after Ctrl-C, its next line may answer this request
            self.stop()
            raise
        self._given = requests
        return reply

    def stop(self) -> None:
        if process := self._processes.pop(os.getpid(), None):
            process.stop()


def _reply_in(line: bytes, process: Process) -> Reply:
    try:
        return _decode(line)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        problem = f"has written {shown(line) or 'an empty line'}, which is no reply ({error})"
        raise process.refusal(f"{problem}: write only replies to standard output") from None


_decode = msgspec.json.Decoder(Reply).decode
_SERVERS: dict[tuple[tuple[str, ...], str], Server] = {}


def _server(command: tuple[str, ...], name: str) -> Server:
    if (command, name) not in _SERVERS:
        _SERVERS[command, name] = Server(command)
    return _SERVERS[command, name]


@atexit.register
def stop_programs() -> None:
    """End all processes. They serve one run after another, and start again when they are needed."""
    for server in _SERVERS.values():
        server.stop()


class ProgramNode:
    """The methods of a node, as requests to a program."""

    command: tuple[str, ...]
    _omissions = (Omission("behaviour", "states that only differ in what the fingerprint omits"),)

    def __init__(self, name: str, peers: list[str], disk: dict[str, Any], send: Send) -> None:
        self.name, self.disk, self.send = name, disk, send
        self.answers: dict[int, Callable[[int], None]] = {}
        self._requests: Requests = ()
        stored = json.loads(disk.get("json", "null"))
        try:
            actions = self._call("start", name=name, peers=peers, disk=stored).actions or []
        except ProgramEnded as error:  # without a disk, no run of its Raft is the cause
            raise (error if disk else ModelError(str(error))) from None
        self.extra_actions = tuple(action for action in actions if action != "read")
        self.has_reads = "read" in actions

    def election_timeout(self) -> None:
        self._call("election_timeout")

    def heartbeat(self) -> None:
        self._call("heartbeat")

    def propose(self, command: str) -> None:
        self._call("propose", command=command)

    def receive(self, source: str, message: Any) -> None:
        self._call("receive", source=source, message=message)

    def state(self) -> Mapping[str, Any]:
        """Return the state. In Go, an empty list is ``null``."""
        return (
            self._state | {"entries": []} if self._state.get("entries", []) is None else self._state
        )

    def __getattr__(self, name: str) -> Callable[..., object]:
        """Offer what the program has listed as its ``actions``."""
        if name == "read" and self.has_reads:
            return self._read
        if name in vars(self).get("extra_actions", ()):
            return partial(self._call, name)
        raise AttributeError(name)

    def _read(self, answer: Callable[[int], None]) -> None:
        number = self.disk["reads"] = self.disk.get("reads", 0) + 1  # a reply may outlive a crash
        self.answers[number] = answer
        self._call("read", read=number)

    def _call(self, do: str, **fields: Any) -> Reply:
        self._requests += (msgspec.json.encode({"do": do, **fields}),)
        reply = _server(self.command, self.name).reply(self._requests)
        self._state, self.fingerprint = reply.state, reply.fingerprint
        for effect in reply.effects or ():
            if effect.store is not msgspec.UNSET:
                self.disk["json"] = _text(effect.store)
            elif effect.read is None:
                self.send(effect.to, json.loads(_text(effect.message)))  # with sorted keys
            elif answer := self.answers.get(effect.read):
                answer(effect.index)
        return reply

    def __getstate__(self) -> dict[str, Any]:
        if self.fingerprint is None:
            raise ModelError(NO_FINGERPRINT.format(" ".join(self.command)))
        key = _text([self.fingerprint, self._state, dict(self.disk)])
        _server(self.command, self.name).way_to.setdefault(key, self._requests)
        kept = {name: value for name, value in vars(self).items() if name[0] != "_"}
        return kept | {"fingerprint": key}

    def __setstate__(self, saved: dict[str, Any]) -> None:
        vars(self).update(saved)
        self._requests = _server(self.command, self.name).way_to[self.fingerprint]
        self.fingerprint, self._state, _ = json.loads(self.fingerprint)


def _text(value: object) -> str:
    return msgspec.json.encode(value, order="sorted").decode()


def program_node(*command: str) -> Start:
    """Return the class of nodes that run a program, for ``raft_machine`` and ``--node``."""
    return type(" ".join(command), (ProgramNode,), {"command": command})
