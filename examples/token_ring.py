"""A token ring whose holder may serve a request: a property of the messages in flight.

python -m model_check --model examples/token_ring.py:TokenRing --set stations=8
python -m model_check --model examples/token_ring.py:TokenRing --set loses=True    (token lost)
"""

from model_check import AllMessages, AllStates, Channel, Model, Outcome, Property, Sent

State = tuple[bool, bool]
"""Whether the station has the token, and whether it has a request."""


class TokenRing(Model[State, str, str, None]):
    """Stations that pass one token around, and receive requests at any time."""

    def __init__(self, stations: int = 4, loses: bool = False) -> None:
        self.processes, self.loses = tuple(range(stations)), loses

    def channel(self, source: int, target: int) -> Channel:
        return Channel(in_order=True, loses=self.loses, repeats=False)

    def initial_states(self) -> list[tuple[State, ...]]:
        return [tuple((station == 0, False) for station in self.processes)]

    def actions(self, station: int, state: State) -> list[str]:
        has_token, has_request = state
        actions = [] if has_request else ["request"]
        return [*actions, "serve and pass on"] if has_token else actions

    def act(self, station: int, state: State, action: str) -> Outcome[State, str, None]:
        if action == "request":
            return Outcome(state=(state[0], True))
        neighbour = (station + 1) % len(self.processes)
        return Outcome(state=(False, False), sends=((neighbour, "token"),))

    def deliver(self, station: int, state: State, source: int, _: str) -> Outcome[State, str, None]:
        return Outcome(state=(True, state[1]))

    def properties(self) -> list[Property]:
        def one_token(states: tuple[State, ...], in_flight: tuple[Sent, ...]) -> bool:
            return sum(has_token for has_token, _ in states) + len(in_flight) == 1

        return [Property(name="one_token", over=(AllStates(), AllMessages()), predicate=one_token)]
