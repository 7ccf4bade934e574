"""The alternating-bit protocol (Bartlett, Scantlebury, Wilkinson 1969): each message arrives once.

python -m model_check --model examples/alternating_bit.py:AlternatingBit
python -m model_check --model examples/alternating_bit.py:Reordered     (fails without FIFO)
"""

from model_check import AnyState, Channel, Model, Outcome, Property

SENDER, RECEIVER = 1, 2
State = int | tuple[int, ...]
"""The sender's count of acknowledged messages, or the messages that the receiver has accepted."""
Message = int | tuple[int, int]
"""A bit with a payload, or the bit alone as its acknowledgement."""


class AlternatingBit(Model[State, Message, str, None]):
    """The sender retransmits each of the messages 0, 1, 2, ... until its bit is acknowledged."""

    name = "alternating bit"
    processes = (SENDER, RECEIVER)

    def __init__(self, messages: int = 4) -> None:
        self.messages = messages

    def channel(self, source: int, target: int) -> Channel:
        """Lose and duplicate messages, but never reorder them."""
        return Channel(in_order=True, capacity=2)

    def initial_states(self) -> list[tuple[State, ...]]:
        return [(0, ())]

    def actions(self, process: int, state: State) -> list[str]:
        """Let the sender retransmit at any time."""
        return ["send"] if isinstance(state, int) and state < self.messages else []

    def act(self, process: int, state: State, action: str) -> Outcome[State, Message, None]:
        """Send the first unacknowledged message."""
        assert isinstance(state, int)
        return Outcome(state=state, sends=((RECEIVER, (state % 2, state)),))

    def deliver(
        self, process: int, state: State, source: int, message: Message
    ) -> Outcome[State, Message, None]:
        """Acknowledge every bit at the receiver; advance the sender on the expected bit."""
        match state, message:
            case int(), int(bit) if state < self.messages and bit == state % 2:
                return Outcome(state=state + 1)
            case tuple(), (bit, content):
                is_new = bit == len(state) % 2
                after = (*state, content) if is_new else state
                return Outcome(state=after, sends=((SENDER, bit),))
        return Outcome(state=state)

    def properties(self) -> list[Property]:
        """Require that the receiver accepts every message once, in order."""

        def once(state: State) -> bool | None:
            return None if isinstance(state, int) else state == tuple(range(len(state)))

        return [Property(name="each_once_in_order", over=(AnyState(),), predicate=once)]

    def may_end(self, states: tuple[State, ...]) -> bool:
        """Allow a run to end only when every message is acknowledged."""
        return states[0] == self.messages


class Reordered(AlternatingBit):
    """The same protocol on a channel that reorders messages."""

    def channel(self, source: int, target: int) -> Channel:
        """Lose, duplicate and reorder messages."""
        return Channel()
