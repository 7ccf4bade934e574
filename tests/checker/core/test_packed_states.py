"""The unreduced search packs its states into bits, and repacks them when a process grows."""

import pytest

from model_check import (
    AllStates,
    AnyState,
    Channel,
    Model,
    Outcome,
    Property,
    Shared,
    Threads,
    check,
)


class Relay(Model):
    """Each process counts to ``end`` and then wakes the next, so that they grow one by one."""

    def __init__(self, size, end, forbidden=None):
        self.processes, self.end, self.forbidden = tuple(range(size)), end, forbidden

    def channel(self, source, target):
        return Channel(in_order=True, loses=False, repeats=False)

    def initial_states(self):
        return [(1, *[0] * (len(self.processes) - 1))]

    def actions(self, process, state):
        return ["count", "begin again"] if 0 < state < self.end else []

    def act(self, process, state, action):
        after = state + 1 if action == "count" else 1
        wakes = after == self.end and process + 1 in self.processes
        return Outcome(state=after, sends=((process + 1, "wake up"),) * wakes)

    def deliver(self, process, state, source, message):
        return Outcome(state=1)

    def properties(self):
        return [Property(name="p", over=(AllStates(),), predicate=lambda s: s != self.forbidden)]


class Counters(Threads):
    """The threads count one after the other. The memory has whose turn it is, and any bit."""

    def __init__(self, size, base):
        self.size, self.base = size, base

    def begin(self):
        return [Shared((0,) * self.size, (0, 0))]

    def choices(self, thread, own, memory):
        return (0, 1) if thread == memory[0] else ()

    def step(self, thread, own, memory, bit):
        if own + 1 < self.base:
            return own + 1, (thread, bit)
        return own, ((thread + 1) % self.size, bit)

    def properties(self):
        return [Property(name="p", over=(AnyState(),), predicate=lambda s: max(s.threads) >= 0)]


@pytest.mark.parametrize("bits", range(1, 13))
@pytest.mark.parametrize("more", [0, 1])
def test_a_field_grows_at_each_power_of_two(bits, more):
    """So many processes leave no bits to spare. Only the first one counts."""

    class OneCounts(Relay):
        def act(self, process, state, action):
            return Outcome(state=state + 1 if action == "count" else 1)

    found = check(OneCounts(31, 2**bits + more))
    assert (found.holds, found.states) == (True, 2**bits + more)


@pytest.mark.parametrize("size", [1, 2, 3, 7, 8, 9, 15, 16, 17, 31, 32, 33, 63, 64, 65])
def test_a_state_grows_word_by_word(size):
    found = check(Relay(size, 9))
    assert (found.holds, found.states) == (True, size * 9)


@pytest.mark.parametrize("size", [2, 9, 31, 64])
def test_threads_are_checked_once_however_often_they_are_repacked(size):
    found = check(Counters(size, 40))
    (tally,) = [one for one in found.tallies if one.property.name == "p"]
    assert (found.holds, tally.checked) == (True, 39 * size + 1)


def test_a_run_is_read_from_states_that_were_repacked():
    last = (20,) * 29 + (7,)
    trace = check(Relay(30, 20, forbidden=last)).trace
    assert (trace.final, trace.length) == (last, 29 * 20 + 6)
