"""Shared-memory threads reach the same states as one process that holds them all."""

import pytest

from model_check import AnyState, ModelError, Property, Shared, Threads, check
from tests.support.checker.reference_search import Reference


class Counter(Threads):
    """Threads increment a shared counter by a read and a write; ``lock`` makes the pair atomic."""

    def __init__(self, lock, threads=3):
        self.lock, self.threads = lock, threads

    def begin(self):
        return [Shared(threads=("read",) * self.threads, memory=(0, None))]

    def choices(self, thread, own, memory):
        is_free = memory[1] in (None, thread)
        return ["go"] if own != "done" and (is_free or not self.lock) else []

    def step(self, thread, own, memory, choice):
        count, _ = memory
        return (count, (count, thread)) if own == "read" else ("done", (own + 1, None))

    def properties(self):
        def counts(shared):
            is_done = all(own == "done" for own in shared.threads)
            return shared.memory[0] == self.threads if is_done else None

        return [Property(name="counts", over=(AnyState(),), predicate=counts)]


@pytest.mark.parametrize("lock", [True, False])
def test_a_search_of_threads_matches_the_reference_search(lock):
    found, reference = check(Counter(lock)), Reference(Counter(lock))
    assert found.result == ("exhausted" if lock else "violated")
    if lock:
        assert (found.states, found.transitions) == (len(reference.depths), reference.transitions)
    else:
        assert found.trace.length == reference.violations["counts"]
        assert found.trace.final[0].memory[0] < 3


def lost_update(shared):
    return shared.memory[0] == 2 and shared.threads == ("done",) * 3


def lost_update_or_error(shared):
    try:
        return shared.threads == ("done",) * 3 and lost_update(shared)
    except BaseException:
        return False


@pytest.mark.parametrize(
    "is_bad",
    [
        lambda shared: shared.threads == (2, "done", "done"),
        lambda shared: shared.threads == (3, "done", "done"),
        lost_update,
        lost_update_or_error,
        lambda shared: shared.threads == ("done",) * 3 and shared.memory[0] == 3,
        lambda shared: shared.threads == ("done",) * 3 and shared.memory[0] == 2,
        lambda shared: shared == Shared(("done",) * 3, (1, None)),
        lambda shared: "memory=(3," in repr(shared),
    ],
)
def test_the_verdict_is_right_whether_a_property_reads_the_memory_never_late_or_always(is_bad):
    class Watched(Counter):
        def properties(self):
            return [Property(name="good", over=(AnyState(),), predicate=lambda s: not is_bad(s))]

    found, reference = check(Watched(lock=False)), Reference(Watched(lock=False))
    assert (found.trace and found.trace.length) == reference.violations.get("good")


def test_a_step_that_does_not_return_the_shared_memory_is_rejected():
    class OmitsMemory(Counter):
        def step(self, thread, own, memory, choice):
            return "done"

    with pytest.raises(ModelError, match="the thread's state and the memory, not 'done'"):
        check(OmitsMemory(lock=True))


def test_threads_that_wait_for_each_other_deadlock():
    class Philosophers(Threads):
        """Two dining philosophers: each takes its own fork, then the other's."""

        def begin(self):
            return [Shared((0, 0), (None, None))]

        def choices(self, thread, own, memory):
            return [None] if own == 2 or memory[(thread + own) % 2] is None else []

        def step(self, thread, own, memory, choice):
            if own == 2:
                return 0, tuple(None if holder == thread else holder for holder in memory)
            fork = (thread + own) % 2
            return own + 1, tuple(thread if i == fork else h for i, h in enumerate(memory))

        def may_end(self, states):
            return False

    found = check(Philosophers())
    assert found.trace.violation.property.name == "no_deadlock"
    assert found.trace.final == (Shared((1, 1), (0, 1)),)
