"""Mutual exclusion of two threads that share memory (Peterson 1981).

python -m model_check --model examples/peterson.py:Peterson
python -m model_check --model examples/peterson.py:Exchanged     (a bug: two lines swapped)
"""

from dataclasses import dataclass, replace

from model_check import AnyState, Eventually, Property, Shared, Threads


@dataclass(frozen=True)
class Memory:
    """Each thread's flag, and the turn."""

    wants: tuple[bool, ...] = (False, False)
    turn: int = 0


class Peterson(Threads):
    """A thread's state is its program counter. Each line reads or writes one variable."""

    lines = ("outside", "write flag", "write turn", "read flag", "read turn", "inside")

    def begin(self) -> list[Shared]:
        return [Shared(threads=("outside", "outside"), memory=Memory())]

    def step(self, me: int, line: str, memory: Memory, choice: str) -> tuple[str, Memory]:
        """Execute one line. A thread spins while the other one has its flag set and the turn."""
        other, after = 1 - me, self.lines[(self.lines.index(line) + 1) % len(self.lines)]
        match line:
            case "write flag" | "inside":
                wants = tuple(
                    (line == "write flag") if i == me else memory.wants[i] for i in (0, 1)
                )
                memory = replace(memory, wants=wants)
            case "write turn":
                memory = replace(memory, turn=other)
            case "read flag" if not memory.wants[other]:
                after = "inside"
            case "read turn" if memory.turn == other:
                after = "read flag"
        return after, memory

    def properties(self) -> list[Property]:
        """Require mutual exclusion."""

        def one(shared: Shared) -> bool:
            return shared.threads != ("inside", "inside")

        return [Property(name="one_inside", over=(AnyState(),), predicate=one)]

    def goals(self) -> list[Eventually]:
        """Require that the first thread eventually enters once its flag is set."""
        enters = Eventually(
            name="enters",
            asked=lambda states: states[0].memory.wants[0],
            reached=lambda states: states[0].threads[0] == "inside",
            fair=lambda action: True,
        )
        return [enters]


class Exchanged(Peterson):
    """A thread writes the turn before its flag."""

    lines = ("outside", "write turn", "write flag", "read flag", "read turn", "inside")
