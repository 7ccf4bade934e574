"""Models whose size is one number."""

from typing import Any

from model_check import AllStates, AnyState, Channel, Model, Outcome, Property

Pair = tuple[int, int]
Step = Outcome[Any, Any, Any]


class Backlog(Model[int, Any, int, Any]):
    """A number that may be raised or lowered, and must stay below a limit."""

    processes = (0,)

    def __init__(self, limit: int = 1, highest: int = 1 << 30) -> None:
        self.limit, self.highest = limit, highest

    def initial_states(self) -> list[tuple[int]]:
        return [(0,)]

    def actions(self, process: int, state: int) -> list[int]:
        return [step for step in (1, 1, 1, -1) if 0 <= state + step < self.highest]

    def act(self, process: int, state: int, action: int) -> Step:
        return Outcome(state=state + action)

    def properties(self) -> list[Property]:
        return [Property(name="fits", over=(AnyState(),), predicate=lambda n: n < self.limit)]


class Backup(Model[Pair, tuple[str, int], str, Any]):
    """A primary copies its writes. A state has the last one that is stored, and acknowledged."""

    processes = (0, 1)

    def initial_states(self) -> list[tuple[Pair, Pair]]:
        return [((0, 0), (0, 0))]

    def actions(self, process: int, state: Pair) -> list[str]:
        return [] if process else ["write"]

    def act(self, process: int, state: Pair, action: str) -> Step:
        stored, acknowledged = state
        return Outcome(state=(stored + 1, acknowledged), sends=((1, ("copy", stored + 1)),))

    def deliver(self, process: int, state: Pair, source: int, message: tuple[str, int]) -> Step:
        (stored, acknowledged), (kind, number) = state, message
        if kind == "copy":
            return Outcome(state=(max(number, stored), 0), sends=((0, ("ack", number)),))
        return Outcome(state=(stored, max(number, acknowledged)))

    def properties(self) -> list[Property]:
        return [Property(name="kept", over=(AllStates(),), predicate=lambda s: s[0][1] <= s[1][0])]


class BoundedBackup(Backup):
    """The same on lossy channels with a capacity."""

    def channel(self, source: int, target: int) -> Channel:
        return Channel(in_order=True, repeats=False, capacity=10_000)
