"""A recorded cluster as a model, so that its run can be drawn and continued in the explorer."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from model_check.model import Omission, Outcome, Property
from model_check.raft.bounds.setup import Setup
from model_check.raft.model.properties import properties
from model_check.raft.model.value_formatting import Notation
from model_check.raft.replay.record_files import name_of
from model_check.reporting.scope import NEEDS_A_SEARCH
from model_check.reporting.trace_step import TraceStep
from spec.driver.disk import durable_up_to
from spec.events import (
    ClientRequest,
    ElectionTimeout,
    Event,
    HeartbeatTimeout,
    Receive,
    Replicate,
    Restart,
    RetryTimeout,
    Send,
)
from spec.log import last_index
from spec.messages import Message
from spec.properties.catalog import PROPERTIES
from spec.properties.goals import GOALS
from spec.properties.history_variables import Fact, facts
from spec.raft import SERVER, step
from spec.state import Command, Leader, Server, ServerId

ALL_PROPERTIES = properties(Setup(servers=1, terms=1, log_length=1, profile="server"), plain=True)
"""The properties of the server profile."""


class RecordedCluster(Notation):
    """The recorded servers from some moment on, without bounds."""

    def __init__(self, cluster: str, servers: Mapping[ServerId, Server]) -> None:
        """Use ``servers`` as the initial state."""
        self.name = f"recorded cluster {cluster}"
        self.processes = tuple(sorted(servers))
        self._first = tuple(servers[i] for i in sorted(servers))

    def initial_states(self) -> Sequence[tuple[Server, ...]]:
        return [self._first]

    def deliver(
        self, process: int, state: Server, source: int, message: Message
    ) -> Outcome[Server, Message, Fact]:
        return self.act(process, state, Receive(source=ServerId(source), message=message))

    def act(self, process: int, state: Server, action: Event) -> Outcome[Server, Message, Fact]:
        """Take a step of the rules. Messages to a node without records are lost."""
        after, effects = step(SERVER, state, action)
        sends = (e for e in effects if isinstance(e, Send) and e.to in self.processes)
        return Outcome(
            state=after,
            sends=tuple((e.to, e.message) for e in sends),
            facts=facts(state, after, effects),
            step=(state, action, after, effects),
        )

    def actions(self, process: int, state: Server) -> Sequence[Event]:
        """Offer timeouts, a crash, and the events of a leader's driver."""
        offered: list[Event] = [ElectionTimeout(), Restart()]
        if isinstance(state.role, Leader):
            offered += [HeartbeatTimeout(), RetryTimeout()]
            offered.append(ClientRequest(commands=(Command(data=b"by hand"),)))
            end = last_index(state.log)
            if state.durable_index < end:
                offered.append(durable_up_to(state.log))
            offered += [
                Replicate(to=peer, first_index=first, count=end + 1 - first)
                for peer, first in state.role.next_index.items()
                if first <= end
            ]
        return offered

    def properties(self) -> Sequence[Property]:
        return ALL_PROPERTIES

    def left_unchecked(self) -> Sequence[Omission]:
        """Return the properties of the server's rules that records cannot show, and the goals."""
        checked = {prop.name for prop in ALL_PROPERTIES}
        missing = [p.name for p in PROPERTIES if p.in_force(SERVER) and p.name not in checked]
        return [
            *(Omission("property", name, "records have no clients or disks") for name in missing),
            *(Omission("goal", goal.name, NEEDS_A_SEARCH) for goal in GOALS),
        ]

    def name_of(self, process: int) -> str:
        return name_of(process)

    def trace_step(self, before: Server, event: Event) -> TraceStep:
        """Convert a server's step to a ``TraceStep``."""
        outcome = self.act(before.server_id, before, event)
        taken = TraceStep(process=before.server_id, before=before, outcome=outcome)
        if isinstance(event, Receive):
            return replace(taken, source=event.source, message=event.message)
        return replace(taken, action=event)
