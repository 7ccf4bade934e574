"""Format Raft values for traces and tables."""

from collections.abc import Sequence
from dataclasses import MISSING, fields, is_dataclass
from typing import Any

from model_check.core.values import show
from model_check.model import Look, Model, Outcome
from model_check.raft.model import diagram_style
from model_check.raft.model.properties import server_in
from spec.driver.disk import Crash
from spec.driver.sessions import ClientCommand
from spec.events import Receive, Restart, Send
from spec.log import last_index, latest_configuration
from spec.state import (
    Command,
    Configuration,
    Entry,
    IndexOf,
    Log,
    NoOp,
    RequestId,
    Server,
    Snapshot,
)

State = Any
"""The state of a process: a server, a server with its disk or its clock, or a client."""
LEGEND = {
    r"t\d+:\d": "t1:1.3 is an entry of term 1 whose command was created in term 1 at index 3",
    r"\d@t\d": "1@t2 is index 1, with term 2",
    r"\}&\{": "{1, 2}&{1, 3} is C_old,new, which needs majorities of both",
    r"Server\(": "omitted fields have their initial values",
}
"""The explanation of each notation, by a pattern that finds it in a trace."""


class Notation(Model[State, Any, Any, Any]):
    """A base class for models that format the values of ``spec``."""

    notation = "; ".join(LEGEND.values())

    def look(self, process: int, state: State) -> Look:
        """Draw a server as in the paper's figures, and any other process as text."""
        server = server_in(state)
        return diagram_style.look(server) if server else Look(title=self.show(state))

    def changes(self, before: State, after: State) -> Sequence[str]:
        old, new = server_in(before), server_in(after)
        return diagram_style.changes(old, new, self.show) if old and new else ()

    def why_refused(self, message: Any, outcome: Outcome[State, Any, Any]) -> str:
        """Read the reply in the step's effects, since a disk write may delay its sending."""
        match outcome.step:
            case (before, Receive(), _, tuple() as effects) if server := server_in(before):
                replies = [effect.message for effect in effects if isinstance(effect, Send)]
                return diagram_style.refusal(server, message, replies)
            case _:
                return ""

    def label(self, value: Any) -> str:
        return diagram_style.label(value, self.show)

    def is_crash(self, action: Any) -> bool:
        return isinstance(action, Restart | Crash)

    def show(self, value: object) -> str:
        """Format a value, with logs and tables compact: ``[t1:1.1 t2:no-op]``, ``{2: 1, 3: 0}``."""
        match value:
            case Log(snapshot=snapshot, entries=entries):
                shown = [self.show(snapshot)] if snapshot else []
                return "[" + " ".join([*shown, *map(self.show, entries)]) + "]"
            case Snapshot(last_included_index=index, last_included_term=term, data=data):
                at = f"{index}@t{term}: {show(data)}; {self.show(value.configuration)}"
                return f"<snapshot {at}>"
            case Entry(term=term, payload=NoOp()):
                return f"t{term}:no-op"
            case Entry(term=term, payload=ClientCommand(request_id=request_id)):
                return f"t{term}:{self.show(request_id)}"
            case RequestId(client_id=client_id, serial_number=number):
                return f"{self.name_of(client_id)}#{number}"
            case Entry(term=term, payload=Command() | Configuration() as payload):
                return f"t{term}:{self.show(payload)}"
            case Command(data=data):
                return show(data)
            case Configuration(old=old, new=new):
                return show(old) if new is None else f"{show(old)}&{show(new)}"
            case IndexOf():
                return "{" + ", ".join(f"{i}: {index}" for i, index in value.items()) + "}"
            case tuple() if value and all(isinstance(e, Entry) for e in value):
                return "[" + " ".join(map(self.show, value)) + "]"
            case _ if is_dataclass(value) and not isinstance(value, type):
                inner = ", ".join(
                    f"{f.name}={self.show(getattr(value, f.name))}"
                    for f in fields(value)
                    if not (isinstance(value, Server) and self._is_obvious(value, f.name))
                    and not (f.default is not MISSING and getattr(value, f.name) == f.default)
                )
                return f"{type(value).__name__}({inner})" if inner else type(value).__name__
            case tuple():
                return "[" + ", ".join(map(self.show, value)) + "]"
            case _:
                return show(value)

    def parts(self, value: object) -> Sequence[str]:
        """Return the fields that a trace compares. Omit obvious ones; keep configurations whole."""
        match value:
            case Configuration():
                return []
            case Server():
                names = super().parts(value)
                return [name for name in names if not self._is_obvious(value, name)]
            case _:
                return super().parts(value)

    def _is_obvious(self, server: Server, field: str) -> bool:
        """Return whether a field has its initial value, or one that follows from the log."""
        end = last_index(server.log)
        match field:
            case "first_configuration":
                return True
            case "configuration":
                return server.configuration == server.first_configuration
            case "configuration_index":
                return server.configuration_index == latest_configuration(server.log, end)[1]
            case "durable_index":
                return server.durable_index == end
            case _:
                return False


class _OnlyNotation(Notation):
    def initial_states(self) -> list[tuple[State, ...]]:
        return []


show_in_raft = _OnlyNotation().show
"""Formats a value of ``spec`` outside a model of it."""
