"""An error in waking a waiter is no error of the replicated object."""

from dataclasses import dataclass

import pytest

from checked_raft import command
from checked_raft.testing import Simulation


@dataclass
class Counter:
    """A replicated number."""

    count: int = 0

    @command
    def add(self) -> int:
        self.count += 1
        return self.count


@pytest.mark.parametrize("callback", ["on_change", "on_release"])
def test_a_member_goes_on_after_an_exception_in_waking_its_waiters(callback, contained_errors):
    def faulty(*_):
        raise ZeroDivisionError

    async def use(counter):
        setattr(counter._object, callback, faulty)
        async with counter.lock("a"):
            await counter.call(Counter.add)
        return await counter.until(lambda state: state.count)

    with Simulation(Counter) as simulation:
        simulation._simulation.loop.report = lambda *_: None  # a traceback would fail the run
        assert simulation.run(1, use) == 1
        assert simulation.available == [1, 2, 3]
    assert "ZeroDivisionError" in contained_errors[0]
    contained_errors.clear()
