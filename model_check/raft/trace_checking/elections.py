"""The rules about who is elected (``--rules``). They compare nodes, in any order of their lines.

One line may stand for several steps, and a trace may omit votes. So each rule takes the reading of
the lines that is most in the implementation's favour.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Set
from typing import cast

from msgspec import UNSET

from model_check.raft.trace_checking.comparisons import (
    Candidacy,
    Comparison,
    Observation,
    Vote,
    Voters,
)
from model_check.raft.trace_checking.lines import Change
from model_check.raft.trace_checking.nodes import Transition
from spec.log import agreement, is_up_to_date, last_term, term_at
from spec.properties.base import Registry, last_entry
from spec.properties.history_variables import leads_on
from spec.quorum import is_majority
from spec.state import Index, Leader, Server, ServerId, Term

ELECTION_RULES = Registry("elections")
supporting = ELECTION_RULES.supporting


@supporting(title="Votes go to up-to-date logs", paper="§5.4.1", thesis="D3.6.1")
def vote_for_up_to_date_log(vote: Vote, candidacy: Candidacy) -> bool | None:
    """A server votes only for a candidate whose log is at least as up-to-date as its own."""
    if (vote.term, vote.candidate) != (candidacy.term, candidacy.candidate):
        return None
    return is_up_to_date(candidacy.last_entry, vote.last_entry)


@supporting(title="A leader has a majority", paper="§5.2", thesis="D3.4")
def leader_has_majority(leader: Server, voters: Voters) -> bool | None:
    """A leader has the votes of a majority of the servers."""
    if not isinstance(leader.role, Leader):
        return None
    numbers = [*map(ServerId, range(voters.servers))]  # a server without lines has no name
    return is_majority({*numbers[: len(voters.possible)]}, {*numbers})


def vote_in(node: str, before: Server, after: Server) -> Vote | None:
    """Return the vote for another node that a step casts, with the log that it cannot be behind."""
    is_new = (after.current_term, after.voted_for) != (before.current_term, before.voted_for)
    if not is_new or after.voted_for is None or str(after.voted_for) == node:
        return None
    # The line may also append or cut entries, before the vote or after it.
    kept = min(agreement(before.log, after.log), last_entry(before.log)[1])
    last = min((term_at(before.log, kept) or Term(0), kept), last_entry(after.log))
    if last[0] >= after.current_term:  # the line comes long after the vote
        return None
    return Vote(node, after.current_term, str(after.voted_for), last)


def candidacy_in(node: str, before: Server, after: Server) -> Candidacy:
    """Return the best log with which a node may have stood in its term, as far as a step shows."""
    term = after.current_term
    has_entered = term != before.current_term
    logs = [log for log in (before.log, after.log) if has_entered or last_term(log) < term]
    return Candidacy(node, term, max(map(last_entry, logs), default=(Term(0), Index(0))))


def may_have_voted(votes: Mapping[Term, Collection[str]], term: Term, candidate: str) -> bool:
    """Return whether a node may have voted for a candidate, given its votes in each known term."""
    return candidate in votes[term] if term in votes else term < max(votes)


class ElectionRules:
    """Collects the votes and candidacies of a trace, and compares them at its end."""

    def __init__(self) -> None:
        self._votes: list[Observation] = []
        self._candidacies: dict[tuple[str, Term], Observation] = {}
        self._leaders: list[Observation] = []
        self._ballots: defaultdict[str, dict[Term, set[str]]] = defaultdict(dict)
        """For each node, whom it has voted for in each of its terms."""
        self._reporting: set[str] = set()
        """The nodes whose lines are known to give the votes that they grant."""

    def add(self, transition: Transition, change: Change) -> None:
        """Record one line."""
        line, node, after, _ = transition.after
        before, term = transition.before.server, after.current_term
        ballots = self._ballots[node].setdefault(term, set())
        if after.voted_for is not None:
            ballots.add(str(after.voted_for))
        if change.vote is not UNSET and str(change.vote) != node:
            self._reporting.add(node)
        if vote := vote_in(node, before, after):
            self._votes.append(Observation(line, node, vote))
        candidacy, known = candidacy_in(node, before, after), self._candidacies.get((node, term))
        if known is None or candidacy > cast(Candidacy, known.value):
            self._candidacies[node, term] = Observation(line, node, candidacy)
        if isinstance(after.role, Leader) and not leads_on(before, after):
            self._leaders.append(Observation(line, node, after))

    def of_votes(self) -> Iterator[Comparison]:
        """Yield the comparison of each vote with its candidate's log."""
        for observed in self._votes:
            vote = cast(Vote, observed.value)
            if candidacy := self._candidacies.get((vote.candidate, vote.term)):
                yield Comparison(vote_for_up_to_date_log, observed, candidacy, None)

    def of_leaders(self, servers: int) -> Iterator[Comparison]:
        """Yield the comparison of each election with the nodes that may have voted in it."""
        names = {*self._ballots, "0"}  # in etcd and libraft, a vote of 0 is none
        trusted = {
            node
            for node in self._reporting
            if all(ballots <= names for ballots in self._ballots[node].values())
        }
        for leader in self._leaders if trusted else ():
            voters = Voters(frozenset(self._possible_voters(leader, trusted)), servers)
            yield Comparison(leader_has_majority, leader, leader._replace(value=voters), None)

    def _possible_voters(self, leader: Observation, trusted: Set[str]) -> Iterator[str]:
        term = cast(Server, leader.value).current_term
        for node, votes in self._ballots.items():
            omits_vote = node not in trusted and term in votes and votes[term] != {node}
            if node == leader.node or omits_vote or may_have_voted(votes, term, leader.node):
                yield node
