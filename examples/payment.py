"""A retried payment. It shows a step with several outcomes, and a property over all facts.

python -m model_check --model examples/payment.py:Payment
python -m model_check --model examples/payment.py:Payment --set remembers=False   (charged twice)
"""

from typing import NamedTuple

from model_check import AllFacts, AnyState, Model, Outcome, Property

SHOP, BANK = 0, 1


class Charged(NamedTuple):
    """The card was charged, for the first or the second time."""

    time: int


Step = Outcome[str | int, str, Charged]


class Payment(Model[str | int, str, str, Charged]):
    """The shop retries until it has a response. The bank counts its charges."""

    processes = (SHOP, BANK)
    remembers = True

    def initial_states(self) -> list[tuple[str, int]]:
        return [("waits", 0)]

    def actions(self, process: int, state: str | int) -> list[str]:
        return ["ask"] if state == "waits" else []

    def act(self, process: int, state: str | int, action: str) -> Step:
        return Outcome(state=state, sends=((BANK, "charge"),))

    def deliver(self, process: int, state: str | int, source: int, message: str) -> list[Step]:
        """Let the bank be busy, charge and respond, or crash between charging and responding."""
        if isinstance(state, str):
            return [Outcome(state="paid" if message == "done" else state)]
        if state > (not self.remembers):
            return [Outcome(state=state, sends=((SHOP, "done"),))]
        charged = (Charged(state + 1),)
        return [
            Outcome(state=state, sends=((SHOP, "busy"),)),
            Outcome(state=state + 1, sends=((SHOP, "done"),), facts=charged),
            Outcome(state=state + 1, facts=charged),
        ]

    def properties(self) -> list[Property]:
        def once(state: str | int, charges: tuple[Charged, ...]) -> bool | None:
            return len(charges) == 1 if state == "paid" else None

        return [Property(name="paid_once", over=(AnyState(), AllFacts(Charged)), predicate=once)]
