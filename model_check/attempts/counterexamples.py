"""Keep the counterexamples that the attempts of a check find, so that no limit discards one."""

from dataclasses import replace

from model_check.attempts.confirmation import confirmed_in
from model_check.core.search_loop import Extension, Loop
from model_check.reporting.limits import LimitReached
from model_check.reporting.result import Result
from model_check.reporting.trace import Trace

SHORTENING_STATES, SHORTENING_FACTOR = 1 << 16, 2
"""The budget of ``Shortening``: this many states, or this multiple of the earlier search's."""
BREADTH_FIRST_STATES = 1 << 21
"""The first of these if no reduction was refuted."""


class Counterexamples:
    """What the attempts of one check have found so far."""

    def __init__(self) -> None:
        self.best: Result | None = None
        """The result with the best counterexample that is a run of the model without shortcuts."""
        self._unconfirmed: Trace | None = None
        self._suspected: dict[str, None] = {}

    def add(self, result: Result) -> None:
        """Keep the counterexample of an attempt, unless an earlier one is better."""
        self._unconfirmed = result.unconfirmed or self._unconfirmed
        failed = [tally.property.name for tally in result.properties if not tally.holds]
        failed += [one.failure.suspect for one in result.refuted if one.failure.suspect]
        self._suspected |= dict.fromkeys(failed)
        if result.trace and (full := result.model.without_shortcuts()):
            self._unconfirmed = result.trace
            trace = confirmed_in(full, result.trace)
            if trace is None:
                return
            result = replace(result, model=full, trace=trace, depth=trace.length)
        if result.trace and (self.best is None or _order(result) <= _order(self.best)):
            self.best = result

    def final(self, last: Result) -> Result:
        """Return the best counterexample, with the way in which the last attempt has ended."""
        if self.best:
            is_finished = last.result in ("violated", "dead end")
            return (
                self.best
                if is_finished
                else replace(self.best, result=last.result, reason=last.reason)
            )
        if last.result in ("stopped", "interrupted"):
            last = replace(last, trace=None, dead_end=None)
            return replace(last, unconfirmed=self._unconfirmed, suspected=(*self._suspected,))
        return last


def _order(result: Result) -> tuple[bool, int]:
    """Prefer a violation to a dead end, and then the shorter run."""
    return result.dead_end is not None, result.depth


class Shortening(Extension):
    """Limits the search for a shorter run. It can be too large to end, and the verdict is known."""

    def __init__(self, earlier_states: int, reduction: str = "") -> None:
        """``reduction`` is the one that the search must do without, if there is one."""
        least = SHORTENING_STATES if reduction else BREADTH_FIRST_STATES
        self._most = max(least, SHORTENING_FACTOR * earlier_states)
        self._search = f"without the reduction {reduction}" if reduction else "for it"

    def before_chunk(self, search: Loop) -> None:
        """Stop the search if it has used up its budget."""
        if search.counters.states >= self._most:
            raise LimitReached(f"the search {self._search} was given up at {self._most:,} states")
