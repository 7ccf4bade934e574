"""Fischer's lock (Lamport 1987), which relies on timing: threads that share a clock.

python -m model_check --model examples/timed_lock.py:Fischer
python -m model_check --model examples/timed_lock.py:Fischer --set waits=1    (both are inside)
"""

from model_check import AnyState, Property, Shared, Threads

CLOCK = 2
Memory = tuple[int | None, tuple[int, ...], tuple[bool, ...]]
"""The last name written; each thread's ticks since its last step; whether each has a deadline."""


class Fischer(Threads):
    """A thread writes its name within one tick, waits, and enters if the name is still there."""

    waits = 2

    def begin(self) -> list[Shared]:
        return [Shared(("outside", "outside", "clock"), (None, (0, 0), (False, False)))]

    def choices(self, me: int, line: str, memory: Memory) -> list[str]:
        """Return the enabled steps. The clock thread ticks unless that would miss a deadline."""
        name, ticks, hurries = memory
        if me == CLOCK:
            return [] if (1, True) in zip(ticks, hurries, strict=True) else ["tick"]
        has_to_wait = {"outside": name is not None, "waits": ticks[me] < self.waits}
        return [] if has_to_wait.get(line) else ["go on"]

    def step(self, me: int, line: str, memory: Memory, choice: str) -> tuple[str, Memory]:
        name, ticks, hurries = memory
        if me == CLOCK:
            return line, (name, tuple(min(tick + 1, self.waits) for tick in ticks), hurries)
        line, name = {
            "outside": ("writes", name),
            "writes": ("waits", me),
            "waits": ("inside" if name == me else "outside", name),
            "inside": ("outside", None),
        }[line]
        ticks = (*ticks[:me], 0, *ticks[me + 1 :])
        return line, (name, ticks, (*hurries[:me], line == "writes", *hurries[me + 1 :]))

    def properties(self) -> list[Property]:
        def one(shared: Shared) -> bool:
            return shared.threads.count("inside") <= 1

        return [Property(name="one_inside", over=(AnyState(),), predicate=one)]
