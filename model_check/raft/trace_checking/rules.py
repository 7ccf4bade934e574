"""Choose the lines of a trace that the rules of one node are called with (``--rules``)."""

from collections.abc import Collection, Iterator

from model_check.raft.trace_checking.comparisons import Comparison, Observation, change_of_log
from model_check.raft.trace_checking.lines import Line
from model_check.raft.trace_checking.nodes import Seen, Transition
from spec._util.fast_replace import replace
from spec.invariants import leader_append_only
from spec.log import term_at
from spec.properties.elections import one_vote_per_term, term_never_decreases
from spec.properties.history_variables import leads_on, led
from spec.properties.logs import commit_by_current_term, committed_never_cut, current_term_never_cut
from spec.state import Index, Server


class NodeRules:
    """Compares each line with the previous one of its node."""

    def __init__(self, nodes: Collection[str]) -> None:
        self._nodes = nodes
        self._votes_for_0: list[Comparison] = []
        """In etcd and libraft, a vote of 0 is none. These count only once a node 0 appears."""

    def add(self, transition: Transition) -> Iterator[Comparison]:
        """Yield the comparisons of one line."""
        before, after = transition.before.server, transition.after.server
        first, second = (Observation(seen.line, seen.node, seen.server) for seen in transition[:2])
        yield Comparison(term_never_decreases, first, second, None)
        votes = Comparison(one_vote_per_term, first, second, None)
        if str(before.voted_for) != "0" or "0" in self._nodes:
            yield votes
        elif not self._votes_for_0 and votes.holds() is False:
            self._votes_for_0.append(votes)
        if after.log is not before.log:
            yield change_of_log(committed_never_cut, transition)
            # A restart may lose entries that were still being written (D10.2.1).
            steps_down = led(before, after) and not leads_on(before, after)
            if not (steps_down or after.commit_index < before.commit_index):
                yield change_of_log(current_term_never_cut, transition)
        # The line that elects a node may also have what it had committed as a follower.
        commit = transition.after.commit
        if leads_on(before, after) and term_at(after.log, commit) is not None:
            counted = second._replace(value=replace(after, commit_index=commit))
            yield Comparison(commit_by_current_term, first, counted, commit)

    def finish(self) -> list[Comparison]:
        """Return the comparisons that need the names of all nodes."""
        return self._votes_for_0 if "0" in self._nodes else []


def verdicts_on_step(before: Server, after: Server) -> dict[str, bool | None]:
    """Return what the rules of one node and Leader Append-Only say of one step, by their names."""
    old, new = (
        Seen(Line("", 0, ""), "", server, server.commit_index) for server in (before, after)
    )
    transition = Transition(old, new, Index(1))
    comparisons = *NodeRules(()).add(transition), change_of_log(leader_append_only, transition)
    return {each.predicate.__name__: each.holds() for each in comparisons}
