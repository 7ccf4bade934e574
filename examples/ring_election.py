"""Leader election in a ring (Chang, Roberts 1979): each process knows only its neighbour.

python -m model_check --model examples/ring_election.py:Ring
"""

from model_check import AnyState, Channel, Model, Outcome, Property

State = str
"""One of "asleep", "taking part", "passive" (it has seen a greater number) and "leader"."""


class Ring(Model[State, int, str, None]):
    """The processes send their numbers around the ring, and the greatest wins."""

    name = "ring election"

    def __init__(self, ring: tuple[int, ...] = (3, 1, 4, 2)) -> None:
        """Arrange the processes in the order of ``ring``."""
        self.processes = tuple(sorted(ring))
        self.next = dict(zip(ring, (*ring[1:], ring[0]), strict=True))

    def channel(self, source: int, target: int) -> Channel:
        """Connect neighbours by reliable FIFO channels."""
        return Channel(in_order=True, loses=False, repeats=False)

    def initial_states(self) -> list[tuple[State, ...]]:
        return [("asleep",) * len(self.processes)]

    def actions(self, process: int, state: State) -> list[str]:
        """Let any process start the election, until a message wakes it."""
        return ["begin"] if state == "asleep" else []

    def act(self, process: int, state: State, action: str) -> Outcome[State, int, None]:
        """Send the process's own number to its neighbour."""
        return Outcome(state="taking part", sends=((self.next[process], process),))

    def deliver(
        self, process: int, state: State, source: int, message: int
    ) -> Outcome[State, int, None]:
        """Forward greater numbers and drop smaller ones. A process that gets its own wins."""
        if message == process:
            return Outcome(state="leader")
        if message > process:
            return Outcome(state="passive", sends=((self.next[process], message),))
        if state == "asleep":
            return Outcome(state="taking part", sends=((self.next[process], process),))
        return Outcome(state=state)

    def properties(self) -> list[Property]:
        """Require at most one leader."""
        two = (AnyState(), AnyState())
        return [Property(name="one_leader", over=two, predicate=lambda a, b: {a, b} != {"leader"})]

    def may_end(self, states: tuple[State, ...]) -> bool:
        """Allow a run to end only when the process with the greatest number is the leader."""
        return states[-1] == "leader"
