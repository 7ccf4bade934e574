"""Raft leader election without logs (§5.1, §5.2), as a model for the comparison with SPIN.

``election.pml`` is the same model in Promela. Servers time out, vote, and crash and restart at any
time. A sent message stays in the network, and can be delivered at any time, any number of times.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Literal, assert_never

from model_check.model import AnyState, Model, Outcome, Property


class Role(Enum):
    """A server's role in its current term."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True)
class Server:
    """One server. Term and vote are persistent; only candidates keep ``votes_granted``."""

    current_term: int = 0
    role: Role = Role.FOLLOWER
    voted_for: int | None = None
    votes_granted: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class RequestVote:
    """A candidate asks for a vote in its term."""

    term: int


@dataclass(frozen=True, slots=True)
class RequestVoteResponse:
    """The response to ``RequestVote``, with the voter's term."""

    term: int
    vote_granted: bool


Message = RequestVote | RequestVoteResponse
Action = Literal["restart", "election timeout"]
Step = Outcome[Server, Message, None]


class Election(Model[Server, Message, Action, None]):
    """``servers`` servers that start elections up to term ``terms``."""

    name = "Raft elections"

    def __init__(self, *, servers: int, terms: int) -> None:
        """Create the model, with processes numbered from 0."""
        self.processes = tuple(range(servers))
        self.terms = terms

    def initial_states(self) -> list[tuple[Server, ...]]:
        """Start all servers as followers in term 0."""
        return [(Server(),) * len(self.processes)]

    def actions(self, process: int, state: Server) -> list[Action]:
        """Allow a restart at any time, and a timeout unless leading or in the last term."""
        times_out = state.role is not Role.LEADER and state.current_term < self.terms
        return ["restart", "election timeout"] if times_out else ["restart"]

    def act(self, process: int, state: Server, action: Action) -> Step:
        """Restart, which keeps term and vote, or start an election on a timeout."""
        match action:
            case "restart":
                return Outcome(state=follower(state))
            case "election timeout":
                term = state.current_term + 1
                return Outcome(
                    state=Server(term, Role.CANDIDATE, process, frozenset({process})),
                    sends=tuple((p, RequestVote(term)) for p in self.processes if p != process),
                )
            case _:
                assert_never(action)

    def deliver(self, process: int, state: Server, source: int, message: Message) -> Step:
        """Adopt a newer term (§5.1), then handle the message."""
        if message.term > state.current_term:
            state = Server(message.term)
        match message:
            case RequestVote():
                return on_request_vote(state, source, message)
            case RequestVoteResponse():
                return Outcome(state=self.on_response(state, source, message))
            case _:
                assert_never(message)

    def on_response(self, state: Server, source: int, message: RequestVoteResponse) -> Server:
        """Count a vote of the candidate's own term; a majority makes it leader."""
        late = message.term < state.current_term or state.role is not Role.CANDIDATE
        if late or not message.vote_granted:
            return state
        votes = state.votes_granted | {source}
        if 2 * len(votes) > len(self.processes):
            return replace(state, role=Role.LEADER, votes_granted=frozenset())
        return replace(state, votes_granted=votes)

    def properties(self) -> Sequence[Property]:
        """Return the only property, Election Safety (§5.2)."""
        return [
            Property(
                name="election_safety", over=(AnyState(), AnyState()), predicate=election_safety
            )
        ]


def follower(state: Server) -> Server:
    """Return the server as a follower in the same term."""
    return replace(state, role=Role.FOLLOWER, votes_granted=frozenset())


def on_request_vote(state: Server, source: int, message: RequestVote) -> Step:
    """Grant one vote per term, first come first served, and respond to every request."""
    granted = message.term == state.current_term and state.voted_for in (None, source)
    answer = RequestVoteResponse(state.current_term, granted)
    return Outcome(
        state=replace(state, voted_for=source) if granted else state, sends=((source, answer),)
    )


def election_safety(a: Server, b: Server) -> bool:
    """At most one leader in a term."""
    return not (a.role is b.role is Role.LEADER and a.current_term == b.current_term)
