"""A node's Raft state, and the only place where ``spec.raft.step`` is called on it."""

from collections.abc import Callable

from impl.consensus.node.requests.pending import NotDone
from impl.consensus.transport.wire import Impossible
from spec._util.fast_replace import replace
from spec.driver.learners import unaddressed_request
from spec.events import Effect, Effects, Event, ReadRequest, Restart, Send
from spec.raft import Options, step
from spec.recovery.fencing import Fence
from spec.recovery.identity import member_of
from spec.state import Follower, Leader, Server, ServerId

Observer = Callable[[Server, Event, Server, Effects], None]


class RaftCore:
    """The state that all parts of a node read, and which they change by passing events."""

    def __init__(
        self,
        server: Server,
        options: Options,
        observe: Observer | None,
        execute: Callable[[Effect], None],
        schedule_turn: Callable[[], None],
    ) -> None:
        self.server = server
        self.leads = isinstance(server.role, Leader)
        self.leader_id: ServerId | None = None
        self.fence: Fence | None = None
        """Why this node takes no part in Raft, if it does not."""
        self.stopped: str | None = None
        """Why this node has stopped, or ``None`` while it runs."""
        self._options = options
        self._observe = observe
        self._execute = execute
        self.schedule_turn = schedule_turn
        """Asks the node to write, send and apply what is due, in the loop's next iteration."""

    def handle(self, event: Event) -> Effects:
        """Pass an event to Raft and execute its effects, unless the node is stopped or fenced."""
        return self._step(event) if self.stopped is None and self.fence is None else ()

    def ask_for_read_index(self, event: ReadRequest) -> None:
        """Start a read. A learner that knows no peers asks the leader that it has heard."""
        if self.stopped is not None or self.fence is not None:
            return
        effects = self._step(event)
        request = unaddressed_request(self.server, event, effects)
        if request is not None and self.leader_id is not None:
            self._execute(Send(to=self.leader_id, message=request))

    def restart(self, server: Server) -> None:
        """Start from the stored ``server``, even when fenced: this restores the state machine."""
        self.server = server
        self._step(Restart())

    def withdraw(self) -> None:
        """Become a follower without a leader, as a fenced node is."""
        self.server = replace(self.server, role=Follower())
        self.leads = False
        self.leader_id = None

    def not_leading(self) -> NotDone:
        """Return the error for a request that only a leader serves."""
        return NotDone(f"n{member_of(self.server.server_id)} is not the leader")

    def _step(self, event: Event) -> Effects:
        before = self.server
        try:
            server, effects = step(self._options, before, event)
        except AssertionError as error:  # no step was taken
            raise Impossible(str(error)) from error
        self.server = server
        self.leads = isinstance(server.role, Leader)
        if self._observe is not None:
            self._observe(before, event, server, effects)
        for effect in effects:
            self._execute(effect)
        self.schedule_turn()
        return effects
