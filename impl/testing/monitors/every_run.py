"""Open a simulation with the monitors that apply to any cluster, whatever a test does with it."""

from collections.abc import Iterator
from contextlib import contextmanager

from impl.testing.monitors.stable_leader import StableLeader
from impl.testing.monitors.timers import TimerContracts
from impl.testing.simulator.simulation import Simulation, open_simulation


@contextmanager
def simulate(seed: int = 0) -> Iterator[Simulation]:
    """Open a simulation, which owns the process until the block ends.

    Meanwhile ``os.fsync``, ``Path.rename``, ``Path.unlink``, ``mmap.mmap`` and SQLite's default VFS
    are replaced, ``random`` and the IDs of locks are seeded, the logger ``impl`` is captured, and
    the cycle collector is off. So do not run two simulations at once, or threads that write files.
    """
    with open_simulation(seed) as simulation:
        simulation.loop.on_step += TimerContracts().check, StableLeader(simulation.loop).check
        yield simulation
