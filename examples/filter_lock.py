"""Peterson's filter lock (1981) for any number of threads that share memory.

python -m model_check --model examples/filter_lock.py:Filter --set threads=4
"""

from model_check import AnyState, Property, Shared, Threads

Own = tuple[str, int, int]
"""A thread's program counter, its level, and the thread that it inspects."""
Memory = tuple[tuple[int, ...], tuple[int, ...]]
"""The level of each thread, and the last thread to enter each level."""


def put(values: tuple[int, ...], place: int, value: int) -> tuple[int, ...]:
    return (*values[:place], value, *values[place + 1 :])


class Filter(Threads):
    """The last thread to enter a level waits while another is at that level or above."""

    def __init__(self, threads: int = 3) -> None:
        self.n = threads

    def begin(self) -> list[Shared]:
        return [Shared((("outside", 0, 0),) * self.n, ((0,) * self.n, (0,) * self.n))]

    def step(self, me: int, own: Own, memory: Memory, choice: None) -> tuple[Own, Memory]:
        (line, level, other), (levels, last) = own, memory
        match line:
            case "outside":
                return ("write level", 1, 0), memory
            case "write level":
                return ("write last", level, 0), (put(levels, me, level), last)
            case "write last":
                return ("look", level, 0), (levels, put(last, level, me))
            case "inside":
                return ("outside", 0, 0), (put(levels, me, 0), last)
        other += other == me
        if last[level] != me or other == self.n:
            return ("write level", level + 1, 0) if level + 1 < self.n else ("inside", 0, 0), memory
        return ("look", level, 0 if levels[other] >= level else other + 1), memory

    def properties(self) -> list[Property]:
        def one(shared: Shared) -> bool:
            return shared.threads.count(("inside", 0, 0)) <= 1

        return [Property(name="one_inside", over=(AnyState(),), predicate=one)]
