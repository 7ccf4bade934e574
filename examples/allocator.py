"""A resource allocator that needs strong fairness (after Merz's SimpleAllocator in TLA+).

python -m model_check --model examples/allocator.py:Allocator
python -m model_check --model examples/allocator.py:Allocator --set strong=false
"""

from itertools import combinations
from typing import NamedTuple

from model_check import Eventually, Model, Outcome, StepGroup

Resources = frozenset[int]
Action = tuple[str, int, Resources]
"""The kind of action, the client, and the resources."""


class Client(NamedTuple):
    """The resources that a client waits for, and those that it holds."""

    wants: Resources = frozenset()
    holds: Resources = frozenset()


Clients = tuple[Client, ...]


class Allocator(Model[Clients, None, Action, None]):
    """Clients request sets of resources. Free ones are allocated in any order, even in part."""

    processes = (0,)

    def __init__(self, clients: int = 3, resources: int = 2, strong: bool = True) -> None:
        self.clients, self.resources, self.strong = clients, frozenset(range(resources)), strong

    def initial_states(self) -> list[tuple[Clients]]:
        return [((Client(),) * self.clients,)]

    def actions(self, process: int, clients: Clients) -> list[Action]:
        free = self.resources.difference(*(client.holds for client in clients))
        return [
            (name, i, frozenset(some))
            for i, (wants, holds) in enumerate(clients)
            for name, among in (
                ("request", () if wants or holds else self.resources),
                ("allocate", wants & free),
                ("return", holds),
            )
            for size in range(1, len(among) + 1)
            for some in combinations(sorted(among), size)
        ]

    def act(self, process: int, clients: Clients, action: Action) -> Outcome[Clients, None, None]:
        name, i, some = action
        wants, holds = clients[i]
        after = {
            "request": Client(some, holds),
            "allocate": Client(wants - some, holds | some),
            "return": Client(wants, holds - some),
        }[name]
        return Outcome(state=(*clients[:i], after, *clients[i + 1 :]))

    def goals(self) -> list[Eventually]:
        """Require that a client that is served fairly eventually gets all that it requested."""

        def of_each_client(name: str) -> StepGroup:
            return StepGroup(actions=lambda a: a[0] == name, per=lambda _, action: action[1])

        returns, allocates = of_each_client("return"), of_each_client("allocate")
        obtains = Eventually(
            name="obtains",
            asked=lambda states: bool(states[0][0].wants),
            reached=lambda states: not states[0][0].wants,
            fair=[returns, allocates],
            strongly_fair=[allocates] if self.strong else [],
        )
        return [obtains]
