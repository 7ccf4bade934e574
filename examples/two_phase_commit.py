"""Two-phase commit (Gray, Lamport: "Consensus on Transaction Commit") as a model of the checker.

python -m model_check --model examples/two_phase_commit.py:TwoPhaseCommit
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from model_check import AnyState, Model, Outcome, Property, Witness


@dataclass(frozen=True)
class Manager:
    """The transaction manager: the prepared resource managers, and whether it has decided."""

    prepared: frozenset[int] = frozenset()
    decided: bool = False


State = str | Manager  # a resource manager is "working", "prepared", "committed" or "aborted"
Step = Outcome[State, str, None]


class TwoPhaseCommit(Model[State, str, str, None]):
    """Process 0 is the transaction manager; the others are resource managers, three by default."""

    name = "two-phase commit"

    def __init__(self, managers: int = 3) -> None:
        self.managers = tuple(range(1, managers + 1))
        self.processes = (0, *self.managers)

    def initial_states(self) -> list[tuple[State, ...]]:
        return [(Manager(), *("working" for _ in self.managers))]

    def actions(self, process: int, state: State) -> list[str]:
        """Let a resource manager prepare or abort, and the transaction manager decide once."""
        if isinstance(state, Manager):
            all_prepared = state.prepared == set(self.managers)
            return [] if state.decided else ["aborted", *(["committed"] if all_prepared else [])]
        return ["prepared", "aborted"] if state == "working" else []

    def act(self, process: int, state: State, action: str) -> Step:
        """Broadcast a decision, or report to the transaction manager after preparing."""
        if isinstance(state, Manager):
            decision = tuple((manager, action) for manager in self.managers)
            return Outcome(state=replace(state, decided=True), sends=decision)
        return Outcome(state=action, sends=((0, action),) if action == "prepared" else ())

    def deliver(self, process: int, state: State, source: int, message: str) -> Step:
        """Adopt the decision at a resource manager, or record a prepared one at the manager."""
        if not isinstance(state, Manager):
            return Outcome(state=message)
        if state.decided:
            return Outcome(state=state)
        return Outcome(state=replace(state, prepared=state.prepared | {source}))

    def properties(self) -> Sequence[Property]:
        """Require that no resource manager aborts while another commits."""
        conflict = {"committed", "aborted"}
        both = (AnyState(), AnyState())
        return [Property(name="consistent", over=both, predicate=lambda a, b: {a, b} != conflict)]

    def witnesses(self) -> Sequence[Witness]:
        """Require that a commit is reachable."""
        return [Witness(name="commits", over=(AnyState(),), predicate=lambda a: a == "committed")]

    def interchangeable(self) -> Sequence[Sequence[int]]:
        """Declare the resource managers symmetric, for symmetry reduction."""
        return [self.managers]

    def rename_state(self, renaming: Mapping[int, int], state: State) -> State:
        """Permute the process numbers in a state. Only ``prepared`` contains any."""
        if not isinstance(state, Manager):
            return state
        return replace(state, prepared=frozenset(renaming[p] for p in state.prepared))
