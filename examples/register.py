"""Chain replication behaves like a single register: an example of refinement.

python -m model_check --model examples/register.py:Chain
python -m model_check --model examples/register.py:Chain --set in_order=False   (skips a write)
"""

from model_check import Channel, Model, Outcome, Refines

WRITES = 3


class Register(Model[int, None, str, None]):
    """The specification: writes take effect one at a time, in order."""

    processes = (0,)

    def initial_states(self) -> list[tuple[int]]:
        return [(0,)]

    def actions(self, process: int, version: int) -> list[str]:
        return ["write"]

    def act(self, process: int, version: int, action: str) -> Outcome[int, None, None]:
        return Outcome(state=version + 1)


class Chain(Model[int, int, str, None]):
    """The head accepts writes, each replica forwards them, and the tail serves reads."""

    processes = (0, 1, 2)
    in_order = True

    def channel(self, source: int, target: int) -> Channel:
        return Channel(in_order=self.in_order, loses=False, repeats=False)

    def initial_states(self) -> list[tuple[int, ...]]:
        return [(0, 0, 0)]

    def actions(self, replica: int, version: int) -> list[str]:
        return ["write"] if replica == 0 and version < WRITES else []

    def act(self, replica: int, version: int, action: str) -> Outcome[int, int, None]:
        return Outcome(state=version + 1, sends=((1, version + 1),))

    def deliver(self, replica: int, old: int, source: int, new: int) -> Outcome[int, int, None]:
        return Outcome(state=new, sends=((2, new),) if replica == 1 else ())

    def properties(self) -> list[Refines]:
        return [Refines(name="one_register", model=Register(), mapping=lambda states: states[-1:])]
