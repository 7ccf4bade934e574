"""Dijkstra's self-stabilising ring (1974) converges from any state: a liveness property.

python -m model_check --model examples/stabilising_ring.py:KState
python -m model_check --model examples/stabilising_ring.py:KState --set values=2 --trace loop.svg
"""

from itertools import product

from model_check import Eventually, Model, Outcome

Ring = tuple[int, ...]


class KState(Model[Ring, None, int, None]):
    """Each machine reads its neighbour. The first has a token if both agree, others if not."""

    processes = (0,)

    def __init__(self, values: int = 4, machines: int = 5) -> None:
        self.values, self.machines = values, machines

    def initial_states(self) -> list[tuple[Ring]]:
        return [(ring,) for ring in product(range(self.values), repeat=self.machines)]

    def actions(self, process: int, ring: Ring) -> list[int]:
        """Return the machines that have a token."""
        return [i for i in range(self.machines) if (ring[i] == ring[i - 1]) == (i == 0)]

    def act(self, process: int, ring: Ring, i: int) -> Outcome[Ring, None, None]:
        value = ring[i - 1] if i else (ring[0] + 1) % self.values
        return Outcome(state=(*ring[:i], value, *ring[i + 1 :]))

    def goals(self) -> list[Eventually]:
        def one_token(states: tuple[Ring]) -> bool:
            return len(self.actions(0, states[0])) == 1

        return [Eventually(name="settles", reached=one_token, for_good=True, fair=lambda _: True)]
