"""Primary-backup replication with a bug: an acknowledged write can be lost.

python -m model_check --model examples/primary_backup.py:PrimaryBackup
python -m model_check --model examples/primary_backup.py:Patient     (the fix)
"""

from model_check import AnyFact, AnyState, Model, Outcome, Property

CLIENT, PRIMARY, BACKUP = 0, 1, 2
State = tuple[str, frozenset[int]]
"""The role of a process, and the writes that it has stored."""
Message = tuple[str, int]
Step = Outcome[State, Message, int]


class PrimaryBackup(Model[State, Message, str, int]):
    """The client writes 1 and 2. Each acknowledged write is recorded as a fact."""

    name = "primary and backup"
    processes = (CLIENT, PRIMARY, BACKUP)
    waits_for_backup = False

    def initial_states(self) -> list[tuple[State, ...]]:
        return [tuple((role, frozenset[int]()) for role in ("client", "primary", "backup"))]

    def actions(self, process: int, state: State) -> list[str]:
        """Let the client retry a write at any time, and the primary crash."""
        return {"client": ["write 1", "write 2"], "primary": ["crash"]}.get(state[0], [])

    def act(self, process: int, state: State, action: str) -> Step:
        """Send a write, or crash the primary and notify the backup."""
        if action == "crash":
            return Outcome(state=("crashed", state[1]), sends=((BACKUP, ("take over", 0)),))
        return Outcome(state=state, sends=((PRIMARY, ("write", int(action[-1]))),))

    def deliver(self, process: int, state: State, source: int, message: Message) -> Step:
        """Store, replicate and acknowledge a write, or fail over to the backup."""
        role, writes = state
        match role, *message:
            case "primary", "write", write:
                acknowledged = () if self.waits_for_backup else (write,)
                copy = ((BACKUP, ("copy", write)),)
                return Outcome(state=(role, writes | {write}), sends=copy, facts=acknowledged)
            case "primary", "copied", write:
                return Outcome(state=state, facts=(write,))
            case "backup", "copy", write:
                copied = ((PRIMARY, ("copied", write)),)
                return Outcome(state=(role, writes | {write}), sends=copied)
            case "backup", "take over", _:
                return Outcome(state=("successor", writes))
        return Outcome(state=state)

    def properties(self) -> list[Property]:
        """Require that the backup has every acknowledged write when it takes over."""

        def kept(write: int, state: State) -> bool | None:
            return write in state[1] if state[0] == "successor" else None

        return [Property(name="nothing_lost", over=(AnyFact(int), AnyState()), predicate=kept)]


class Patient(PrimaryBackup):
    """The primary acknowledges a write only after the backup has stored it."""

    waits_for_backup = True
