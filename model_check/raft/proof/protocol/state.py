"""The state of the abstract protocol: Figure 2 for every server, the network, and history.

Each field is a function, annotated with the sorts of its arguments and result. The proof treats the
fields as uninterpreted functions; for a state of ``spec`` they are look-ups. An action builds the
next state with ``put``, which leaves all other values unchanged. Terms and indices are integers,
and 0 means "before the first entry". Values beyond the last index are meaningless.

History variables serve only the proof and never disable an action. A guard named "history" only
fixes the history that a request or a value carries.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Annotated, Any, Self

from model_check.raft.proof.logic import (
    Configuration,
    Formula,
    Index,
    Request,
    Server,
    ServerSet,
    Term,
    Truth,
    Value,
    all_of,
    choose,
    put,
)

type Function = Callable[..., Any]


@dataclass(frozen=True, kw_only=True)
class State:
    """A state of basic Raft (§5)."""

    # --- Servers: Figure 2, "State" ---
    current_term: Annotated[Function, (Server,), Term]
    has_voted: Annotated[Function, (Server,), Truth]
    voted_for: Annotated[Function, (Server,), Server]
    """The vote in the current term, if ``has_voted``."""
    last_index: Annotated[Function, (Server,), Index]
    entry_term: Annotated[Function, (Server, Index), Term]
    entry_value: Annotated[Function, (Server, Index), Value]
    """The content of an entry, apart from its term."""
    commit_index: Annotated[Function, (Server,), Index]
    is_candidate: Annotated[Function, (Server,), Truth]
    is_leader: Annotated[Function, (Server,), Truth]
    votes_granted: Annotated[Function, (Server, Server), Truth]
    """(n, k): candidate n has counted the vote of k."""
    match_index: Annotated[Function, (Server, Server), Index]
    """(n, k): leader n knows that the log of k matches its own up to here."""

    # --- The network: all messages ever sent ---
    vote_requested: Annotated[Function, (Server, Term, Index, Term), Truth]
    """(c, t, i, x): RequestVote of candidate c for term t with last log index i of term x."""
    vote_sent: Annotated[Function, (Server, Term, Server), Truth]
    """(k, t, c): k granted its vote of term t to c; for its own candidature too."""
    acknowledged: Annotated[Function, (Server, Term), Index]
    """(k, t): the highest match_index that k ever acknowledged in term t."""
    append_sent: Annotated[Function, (Request,), Truth]
    """Whether this AppendEntries was ever sent."""

    # --- The fields of an AppendEntries; constant ---
    request_term: Annotated[Function, (Request,), Term]
    prev_log_index: Annotated[Function, (Request,), Index]
    prev_log_term: Annotated[Function, (Request,), Term]
    final_index: Annotated[Function, (Request,), Index]
    """prev_log_index plus the number of entries."""
    sent_term: Annotated[Function, (Request, Index), Term]
    sent_value: Annotated[Function, (Request, Index), Value]
    leader_commit: Annotated[Function, (Request,), Index]
    request_commit_term: Annotated[Function, (Request,), Term]
    request_commit_event: Annotated[Function, (Request,), Index]
    """History: the count (term, index) that justifies ``leader_commit``."""

    # --- History: elections. The log of a term is its leader's log while it leads ---
    elected: Annotated[Function, (Term,), Truth]
    leader_of: Annotated[Function, (Term,), Server]
    voters: Annotated[Function, (Term,), ServerSet]
    election_last: Annotated[Function, (Term,), Index]
    """The length of the leader's log when it was elected."""
    term_last: Annotated[Function, (Term,), Index]
    log_term: Annotated[Function, (Term, Index), Term]
    log_value: Annotated[Function, (Term, Index), Value]

    # --- History: counts. A leader of term t counted copies of the entry at index i ---
    counted: Annotated[Function, (Term, Index), Truth]
    holders: Annotated[Function, (Term, Index), ServerSet]
    """The quorum that was counted."""
    count_last: Annotated[Function, (Term, Index), Index]
    """The length of the leader's log at the count."""
    commit_term: Annotated[Function, (Server,), Term]
    commit_event: Annotated[Function, (Server,), Index]
    """The count (term, index) that justifies a server's commit_index."""

    # --- Quorums; never change ---
    is_quorum: Annotated[Function, (ServerSet, Configuration), Truth]
    common: Annotated[Function, (ServerSet, ServerSet), Server]
    """A server that is in both sets, if there is one."""
    initial_configuration: Annotated[Function, (), Configuration]

    def put(self, *place: Any, **values: Any) -> Self:
        """Return the state with these functions updated at one point, or everywhere."""
        changed = {name: put(getattr(self, name), *place, v) for name, v in values.items()}
        return replace(self, **changed)

    def initial(self) -> Self:
        """Return the initial state: all servers are new, and no message was sent."""
        return (
            self.put(current_term=0, has_voted=False, last_index=0, commit_index=0)
            .put(is_candidate=False, is_leader=False, vote_requested=False, vote_sent=False)
            .put(acknowledged=0, append_sent=False, elected=False, term_last=0, counted=False)
        )

    # --- Derived: entries, each with its term and its value ---

    def entry(self, server: Server, index: Index) -> tuple[Term, Value]:
        """Return the entry at an index of a server's log."""
        return self.entry_term(server, index), self.entry_value(server, index)

    def log(self, term: Term, index: Index) -> tuple[Term, Value]:
        """Return the entry at an index of the log of a term, which is its leader's log."""
        return self.log_term(term, index), self.log_value(term, index)

    def sent(self, request: Request, index: Index) -> tuple[Term, Value]:
        """Return the entry that a request carries for an index."""
        return self.sent_term(request, index), self.sent_value(request, index)

    # --- Derived ---

    def compacted(self, server: Server) -> Index:
        """Return the last index covered by a snapshot, which is 0 in basic Raft."""
        return 0

    def about(self, term: Term, value: Value) -> list[Any]:
        """Return the z3 expressions that make the solver instantiate the lemmas about an entry."""
        return [term]

    def near(self, c: Configuration, d: Configuration) -> Formula:
        """Return whether every quorum of ``c`` intersects every quorum of ``d``."""
        return c == d

    def has(self, term: Term, entry_term: Term, index: Index) -> Formula:
        """Return whether the log of ``term`` has an entry of ``entry_term`` at ``index``."""
        return all_of(index <= self.term_last(term), self.log_term(term, index) == entry_term)

    def holds(self, server: Server, entry_term: Term, index: Index) -> Formula:
        """Return whether the log of ``server`` has an entry of ``entry_term`` at ``index``."""
        return all_of(
            index <= self.last_index(server), self.entry_term(server, index) == entry_term
        )

    def last_term(self, server: Server) -> Term:
        """Return the term of the last entry, or 0 if the log is empty."""
        last = self.last_index(server)
        return choose(last == 0, 0, self.entry_term(server, last))

    def configuration_of(self, value: Callable[[Index], Value], last: Index) -> Configuration:
        """Return the configuration in force in a log, which is constant in basic Raft."""
        return self.initial_configuration()

    def configuration(self, server: Server) -> Configuration:
        return self.configuration_of(lambda i: self.entry_value(server, i), self.last_index(server))

    def term_configuration(self, term: Term, last: Index) -> Configuration:
        """Return the configuration in force in the log of ``term`` up to ``last``."""
        return self.configuration_of(lambda i: self.log_value(term, i), last)
