"""A lock with leases, and why its storage needs fencing tokens (Kleppmann 2016).

python -m model_check --model examples/lock_server.py:Fenced
python -m model_check --model examples/lock_server.py:Unfenced     (finds the bug)
"""

from model_check import AnyStep, Model, Outcome, Property

LOCK, STORAGE, CLIENTS = 0, 1, (2, 3)
State = tuple[str, int]
"""The lock: "free" or "held", and the last token. A client: "idle", "holds" or "done", and its
token. The storage: "storage", and the token of the last write."""
Message = tuple[str, int]
Step = Outcome[State, Message, None]


class Fenced(Model[State, Message, str, None]):
    """Each client takes the lock once, and writes. A lease may expire at any time, unnoticed."""

    name = "lock server with fencing"
    processes = (LOCK, STORAGE, *CLIENTS)
    is_fenced = True

    def initial_states(self) -> list[tuple[State, ...]]:
        return [(("free", 0), ("storage", 0), *(("idle", 0) for _ in CLIENTS))]

    def actions(self, process: int, state: State) -> list[str]:
        """Let a client request the lock, and write once it holds it; let a lease expire."""
        return {"idle": ["ask"], "holds": ["write"], "held": ["lease runs out"]}.get(state[0], [])

    def act(self, process: int, state: State, action: str) -> Step:
        """Take an action. The client may have lost the lock by the time its write arrives."""
        if action == "ask":
            return Outcome(state=state, sends=((LOCK, ("ask", 0)),))
        if action == "write":
            return Outcome(state=("done", state[1]), sends=((STORAGE, ("write", state[1])),))
        return Outcome(state=("free", state[1]))

    def deliver(self, process: int, state: State, source: int, message: Message) -> Step:
        """Grant each holder a higher token; reject writes with a lower one at the storage."""
        _, token = message
        if process == LOCK:
            if state[0] == "held" or state[1] == len(CLIENTS):
                return Outcome(state=state)
            granted = state[1] + 1
            return Outcome(state=("held", granted), sends=((source, ("granted", granted)),))
        if process == STORAGE:
            if self.is_fenced and token < state[1]:
                return Outcome(state=state)
            after = ("storage", token)
            return Outcome(state=after, step=(state, after))
        return Outcome(state=("holds", token) if state[0] == "idle" else state)

    def properties(self) -> list[Property]:
        """Require that no write of a former holder overwrites one of a later holder."""
        newer = Property(
            name="no_old_write", over=(AnyStep(),), predicate=lambda a, b: a[1] <= b[1]
        )
        return [newer]


class Unfenced(Fenced):
    """The storage accepts every write, whatever its token."""

    name = "lock server without fencing"
    is_fenced = False
