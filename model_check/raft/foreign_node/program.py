"""A node in any language: a program that answers each line of JSON with one line.

A process cannot be copied. So a saved node is the requests since its start, which are replayed, and
its ``fingerprint`` says which of those lists lead to the same state.
"""

from __future__ import annotations

import atexit
import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from select import select
from subprocess import PIPE, Popen
from tempfile import TemporaryFile
from typing import Any

import msgspec

from model_check.core.errors import ModelError
from model_check.model import Omission
from model_check.raft.foreign_node.protocol import Send, Start

ANSWER_S = 10
Requests = tuple[bytes, ...]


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


class Process:
    """The process of one server. Each request to start makes it forget all before."""

    def __init__(self, command: tuple[str, ...]) -> None:
        self._command = command
        self._running: Popen[bytes] | None = None
        self._given: Requests = ()
        self.way_to: dict[str, Requests] = {}
        """The first requests that have led to each saved state."""

    def reply(self, requests: Requests) -> Reply:
        """Return the reply to the last request, after replaying the others if that is necessary."""
        missing = requests[-1:] if requests[:-1] == self._given else requests
        self._given = ()
        *_, line = map(self._ask, missing)
        try:
            reply = msgspec.json.decode(line, type=Reply)
        except msgspec.DecodeError as error:
            self.stop()
            problem = f"{self._command[0]} has written {line.strip()[:80]!r} ({error})"
            raise ModelError(f"{problem}: write only replies to standard output") from None
        self._given = requests
        return reply

    def _ask(self, request: bytes) -> bytes:
        if self._running is None:
            self._errors = TemporaryFile()  # noqa: SIM115 (it lives as long as the process)
            self._running = Popen(self._command, stdin=PIPE, stdout=PIPE, stderr=self._errors)
        sink: Any = self._running.stdin
        source: Any = self._running.stdout
        with suppress(BrokenPipeError):
            sink.write(request + b"\n")
            sink.flush()
        is_ready = select([source], [], [], ANSWER_S)[0]
        if is_ready and (line := source.readline()):
            return bytes(line)
        self._errors.seek(max(self._errors.seek(0, 2) - 500, 0))
        last_words = " ".join(self._errors.read().decode(errors="replace").split())
        self.stop()
        problem = "has ended" if is_ready else f"is silent for {ANSWER_S} s; does it flush?"
        raise RuntimeError(f"{self._command[0]} {problem} {last_words}".strip())

    def stop(self) -> None:
        if self._running:
            with suppress(BrokenPipeError), self._errors, self._running as process:
                process.kill()
            self._running, self._given = None, ()


_PROCESSES: dict[tuple[tuple[str, ...], str], Process] = {}


def _process(command: tuple[str, ...], name: str) -> Process:
    if (command, name) not in _PROCESSES:
        _PROCESSES[command, name] = Process(command)
    return _PROCESSES[command, name]


@atexit.register
def stop_programs() -> None:
    """End all processes. They serve one run after another, and start again when they are needed."""
    for process in _PROCESSES.values():
        process.stop()


class ProgramNode:
    """The methods of a node, as requests to a program."""

    command: tuple[str, ...]
    _omissions = (Omission("behaviour", "states that only differ in what the fingerprint omits"),)

    def __init__(self, name: str, peers: list[str], disk: dict[str, Any], send: Send) -> None:
        self.name, self.disk, self.send = name, disk, send
        self.answers: dict[int, Callable[[int], None]] = {}
        self._requests: Requests = ()
        stored = json.loads(disk.get("json", "null"))
        actions = self._call("start", name=name, peers=peers, disk=stored).actions or []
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
        return self._state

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
        reply = _process(self.command, self.name).reply(self._requests)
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
            raise ModelError(f'a search needs a "fingerprint" in each reply of {self.command[0]}')
        key = _text([self.fingerprint, self._state, dict(self.disk)])
        _process(self.command, self.name).way_to.setdefault(key, self._requests)
        kept = {name: value for name, value in vars(self).items() if name[0] != "_"}
        return kept | {"fingerprint": key}

    def __setstate__(self, saved: dict[str, Any]) -> None:
        vars(self).update(saved)
        self._requests = _process(self.command, self.name).way_to[self.fingerprint]
        self.fingerprint, self._state, _ = json.loads(self.fingerprint)


def _text(value: object) -> str:
    return msgspec.json.encode(value, order="sorted").decode()


def program_node(*command: str) -> Start:
    """Return the class of nodes that run a program, for ``raft_machine`` and ``--node``."""
    return type(" ".join(command), (ProgramNode,), {"command": command})
