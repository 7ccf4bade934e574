"""Check what the read theorem assumes of the driver (D6.4)."""

from collections.abc import Callable, Sequence

from impl.consensus.node.requests.pending import Answer, Done, Outcome
from impl.testing.observation.taps import tap
from impl.testing.simulator.nodes import Node
from impl.testing.simulator.virtual_time_loop import Loop
from spec.events import ReadReady, ReadRequest
from spec.properties.base import Step
from spec.state import Index, RequestId


class ReadMonitor:
    """Checks each read of one node against the ReadIndex requests that began after it arrived.

    The rules must have confirmed one of them, and the node must have applied its read index.
    """

    def __init__(self, loop: Loop, node: Node) -> None:
        self._loop, self._node = loop, node
        self._positions: dict[RequestId, int] = {}
        self._read_indexes: list[Index | None] = []
        """For each request, in the order in which they began, its index once it is confirmed."""
        node.on_start.append(lambda _: tap(node.raft, "read", self._read))

    def on_step(self, step: Step) -> None:
        """Record the requests that begin, and those that are confirmed."""
        if isinstance(step.event, ReadRequest) and step.event.read_id not in self._positions:
            self._positions[step.event.read_id] = len(self._read_indexes)
            self._read_indexes.append(None)
        for effect in step.effects:
            if isinstance(effect, ReadReady) and effect.read_id in self._positions:
                position = self._positions[effect.read_id]
                if self._read_indexes[position] is None:
                    self._read_indexes[position] = effect.read_index

    def _read(
        self, read: Callable[..., None], queries: Sequence[object], answer: Answer, **options: bool
    ) -> None:
        earlier_requests = len(self._read_indexes)

        def checked(outcome: Outcome) -> None:
            if isinstance(outcome, Done):
                self._check(self._read_indexes[earlier_requests:])
            answer(outcome)

        read(queries, checked, **options)

    def _check(self, read_indexes: Sequence[Index | None]) -> None:
        node, applied = self._node, self._node.raft.applied_index
        confirmed = [index for index in read_indexes if index is not None]
        if not confirmed:
            self._loop.errors.append(
                f"a read is not confirmed: {node} answers it without a later ReadIndex round"
            )
        elif applied < min(confirmed):
            self._loop.errors.append(
                f"a read is too early: {node} has applied {applied}, "
                f"and the read index is {min(confirmed)}"
            )
