"""The default search of ``--node``: ever larger bounds, within a budget that no clock decides."""

from collections.abc import Callable
from dataclasses import replace
from math import inf
from typing import NamedTuple

from model_check.cli.selection import OnProgress, Search
from model_check.raft.foreign_node.model import COMMAND, Bounds, NodeModel
from model_check.reporting.limits import AGAIN, LimitReached, Progress
from model_check.reporting.result import Result


class Budget(NamedTuple):
    """The limits of some searches."""

    states: float
    """Of the cluster, in each search."""
    steps: float
    """Of single nodes, in all searches together. Running the node takes most of the time."""


FOR_A_VERDICT = Budget(3_000_000, 80_000)
"""For the smallest bounds with a later leader."""
FOR_MORE = Budget(150_000, 5_000)
"""For each of the two series beyond those."""
UNLIMITED = Budget(inf, inf)
IN_TURN = (2, 1), (3, 1), (4, 1), (4, 2)
ANY_CANDIDATE = (2, 0), (2, 1), (3, 0), (3, 1)
"""The terms of each search, and its entries beyond those that one command needs."""
MOST_ROOM = 8
"""A command may need so long a log, since a node may write entries of its own first."""


def with_question(result: Result) -> Result:
    """Make an exhausted search inconclusive if it has missed a witness, such as a command."""
    if not (result.is_exhausted and (missed := result.missing_witnesses)):
        return result
    tallies = tuple(tally for tally in result.tallies if tally.property.name not in missed)
    unanswered = *result.unanswered, f"never seen: {', '.join(missed)}"
    return replace(result, tallies=tallies, unanswered=unanswered)


class RisingBounds:
    """Searches with two candidates that take turns, which goes far, and then with any."""

    def __init__(
        self,
        model: NodeModel,
        search: Search,
        report: OnProgress,
        say: Callable[[str], None],
        *,
        has_limit: bool,
    ) -> None:
        """With ``has_limit``, each search is limited by the user, and needs no budget."""
        self.model = model
        """That of the latest search, and in the end that of the verdict."""
        self._search, self._report, self._say, self._has_limit = search, report, say, has_limit
        self._budget = UNLIMITED

    def run(self) -> Result:
        """Return a violation, or the largest exhausted search, or why there is no verdict."""
        self._allow(FOR_A_VERDICT)
        for room in range(1, MOST_ROOM + 1):
            one_term = self._attempt(Bounds(1, room))
            if not (one_term.is_exhausted and COMMAND in one_term.missing_witnesses):
                break
        if not one_term.is_exhausted:
            return one_term
        if COMMAND in one_term.missing_witnesses:
            return with_question(one_term)
        result = with_question(self._attempt(Bounds(2, room, in_turn=True)))
        if not result.holds:
            only = "only one term was exhausted, with no later leader"
            is_stopped = result.result == "stopped"
            return replace(result, reason=f"{result.reason}; {only}") if is_stopped else result
        largest = {True: self.model.bounds, False: Bounds(1, room)}
        best = self.model, result
        for in_turn, series in (True, IN_TURN), (False, ANY_CANDIDATE):
            self._allow(FOR_MORE)
            for terms, more in series:
                allowed = self.model.nodes.steps_left
                result = self._attempt(Bounds(terms, room + more, in_turn))
                if result.result in ("violated", "interrupted"):
                    return result
                if not result.holds:
                    break
                largest[in_turn], best = self.model.bounds, (self.model, result)
                if (left := self.model.nodes.steps_left) < allowed - left:
                    break  # the next search is larger, so it would only use up the budget
        self.model, result = best
        bounds = f"{self.model.size()}; {largest[False]}; and {largest[True]}"
        return replace(result, reason=f"the bounds: {bounds}")

    def _allow(self, budget: Budget) -> None:
        self._budget = UNLIMITED if self._has_limit else budget
        self.model.nodes.steps_left = self._budget.steps

    def _attempt(self, bounds: Bounds) -> Result:
        self.model = self.model.within(bounds)
        result = self._search(self.model, self._watch)
        self._say(f"{bounds}: {result.result}")
        if result.trace:
            self._allow(UNLIMITED)  # its report takes some steps again
        return result

    def _watch(self, progress: Progress) -> None:
        if progress.doing.startswith(AGAIN) and "counterexample" in progress.doing:
            self._allow(FOR_A_VERDICT)
        self._report(progress)
        if progress.doing == "exploring" and progress.states > self._budget.states:
            raise LimitReached("the budget of the default search")
