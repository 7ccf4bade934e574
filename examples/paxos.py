"""Single-decree Paxos, as in Lamport's "Paxos Made Simple": two proposers and three acceptors.

python -m model_check --model examples/paxos.py:Paxos
"""

from dataclasses import dataclass, replace

from model_check import AnyFact, Model, Outcome, Property

PROPOSERS, ACCEPTORS, MAJORITY = (1, 2), (3, 4, 5), 2


@dataclass(frozen=True)
class Proposer:
    """A proposer. Its process number is its only ballot, and also the value that it prefers."""

    value: int = 0
    promises: frozenset[tuple[int, int, int]] = frozenset()
    """(acceptor, ballot, value): what each acceptor had accepted when it promised."""
    accepted_by: frozenset[int] = frozenset()


@dataclass(frozen=True)
class Acceptor:
    """An acceptor: the highest ballot promised, and the last ballot and value accepted."""

    promised: int = 0
    accepted: tuple[int, int] = (0, 0)


State = Proposer | Acceptor
Message = tuple[str, *tuple[int, ...]]
Chosen = tuple[int, int]  # a proposer learns that a majority has accepted a value


class Paxos(Model[State, Message, str, Chosen]):
    """At most one value is chosen, even if messages are lost or delayed."""

    name = "Paxos"
    processes = (*PROPOSERS, *ACCEPTORS)

    def initial_states(self) -> list[tuple[State, ...]]:
        return [(*(Proposer() for _ in PROPOSERS), *(Acceptor() for _ in ACCEPTORS))]

    def actions(self, process: int, state: State) -> list[str]:
        """Let a proposer start its ballot."""
        return ["prepare"] if state == Proposer() else []

    def act(self, process: int, state: State, action: str) -> Outcome[State, Message, Chosen]:
        """Send a prepare request to every acceptor (phase 1a)."""
        return Outcome(state=state, sends=tuple((a, ("prepare", process)) for a in ACCEPTORS))

    def deliver(
        self, process: int, state: State, source: int, message: Message
    ) -> Outcome[State, Message, Chosen]:
        """Run phases 1b, 2a and 2b, and record a chosen value as a fact."""
        match state, message:
            case Acceptor(), ("prepare", ballot) if ballot > state.promised:
                promise = ("promise", *state.accepted)
                return Outcome(state=replace(state, promised=ballot), sends=((source, promise),))
            case Acceptor(), ("accept", ballot, value) if ballot >= state.promised:
                return Outcome(state=Acceptor(ballot, (ballot, value)), sends=((source, ("yes",)),))
            case Proposer(value=0), ("promise", ballot, value):
                promises = state.promises | {(source, ballot, value)}
                if len(promises) < MAJORITY:
                    return Outcome(state=replace(state, promises=promises))
                value = max((b, v) for _, b, v in promises)[1] or process
                accept = tuple((a, ("accept", process, value)) for a in ACCEPTORS)
                return Outcome(state=Proposer(value=value), sends=accept)
            case Proposer(), ("yes",):
                by = state.accepted_by | {source}
                chosen = ((process, state.value),) if len(by) >= MAJORITY else ()
                return Outcome(state=replace(state, accepted_by=by), facts=chosen)
        return Outcome(state=state)

    def properties(self) -> list[Property]:
        """Require that both proposers learn the same value."""
        two = (AnyFact(tuple), AnyFact(tuple))
        return [Property(name="one_value", over=two, predicate=lambda a, b: a[1] == b[1])]
