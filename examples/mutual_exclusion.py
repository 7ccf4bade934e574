"""Mutual exclusion by logical clocks (Lamport 1978), on FIFO channels.

python -m model_check --model examples/mutual_exclusion.py:MutualExclusion
"""

from dataclasses import dataclass, replace

from model_check import AnyState, Channel, Model, Outcome, Property

Message = tuple[str, int]


@dataclass(frozen=True)
class Process:
    """Each process wants the resource once: it is idle, waiting, using or done."""

    requests: tuple[int, ...]
    """The timestamp of each process's request; 0 if it has none."""
    heard: tuple[int, ...]
    """The timestamp of the last message from each process."""
    phase: str = "idle"
    clock: int = 0


def put(times: tuple[int, ...], process: int, time: int) -> tuple[int, ...]:
    """Return the timestamps with that of one process replaced."""
    return (*times[:process], time, *times[process + 1 :])


class MutualExclusion(Model[Process, Message, str, None]):
    """The process with the earliest request uses the resource."""

    name = "mutual exclusion"

    def __init__(self, size: int = 2) -> None:
        self.processes = tuple(range(size))

    def channel(self, source: int, target: int) -> Channel:
        """Use reliable FIFO channels: an acknowledgement must not overtake a request."""
        return Channel(in_order=True, loses=False, repeats=False)

    def initial_states(self) -> list[tuple[Process, ...]]:
        nothing = (0,) * len(self.processes)
        return [(Process(nothing, nothing),) * len(self.processes)]

    def actions(self, process: int, state: Process) -> list[str]:
        """Let a process enter if its request is the earliest, and all others have sent since."""
        mine, others = (state.requests[process], process), {*self.processes} - {process}
        is_first = all((state.requests[p], p) > mine for p in others if state.requests[p])
        if state.phase == "waiting":
            return ["use"] if is_first and all((state.heard[p], p) > mine for p in others) else []
        return {"idle": ["request"], "using": ["release"]}.get(state.phase, [])

    def act(self, process: int, state: Process, action: str) -> Outcome[Process, Message, None]:
        """Enter the critical section, or broadcast a request or a release."""
        if action == "use":
            return Outcome(state=replace(state, phase="using"))
        now, phase = state.clock + 1, "waiting" if action == "request" else "done"
        requests = put(state.requests, process, now if action == "request" else 0)
        broadcast = tuple((p, (action, now)) for p in self.processes if p != process)
        return Outcome(state=Process(requests, state.heard, phase, now), sends=broadcast)

    def deliver(
        self, process: int, state: Process, source: int, message: Message
    ) -> Outcome[Process, Message, None]:
        """Record the timestamp of every message, and acknowledge requests."""
        (kind, time), now = message, max(state.clock, message[1]) + 1
        after = replace(state, clock=now, heard=put(state.heard, source, time))
        if kind == "acknowledge":
            return Outcome(state=after)
        requested_at = time if kind == "request" else 0
        after = replace(after, requests=put(state.requests, source, requested_at))
        reply = ((source, ("acknowledge", now)),) if kind == "request" else ()
        return Outcome(state=after, sends=reply)

    def properties(self) -> list[Property]:
        """Require that no two processes use the resource at once."""
        two, using = (AnyState(), AnyState()), {"using"}
        return [Property(name="one", over=two, predicate=lambda a, b: {a.phase, b.phase} != using)]
