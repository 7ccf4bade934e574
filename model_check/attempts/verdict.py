"""How one search has ended, and the ``Result`` that reports it."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from model_check.core.reductions import Reductions
from model_check.core.search_loop import Statistics
from model_check.liveness.goal_progress import nearest
from model_check.model import AnyModel
from model_check.reporting.limits import Monitor, ending
from model_check.reporting.memory import peak_memory_bytes
from model_check.reporting.result import DeadEnd, Ending, Possible, Refuted, Result
from model_check.reporting.trace import Trace


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The fields of a ``Result`` that are not statistics. They are described there."""

    result: Ending = "exhausted"
    reason: str = ""
    trace: Trace | None = None
    unconfirmed: Trace | None = None
    goals: tuple[Possible, ...] = ()
    dead_end: DeadEnd | None = None
    refuted: tuple[Refuted, ...] = ()
    last: tuple[object, ...] = ()
    under_way: int = 0

    @classmethod
    def on_goals(cls, results: Iterable[tuple[Possible, DeadEnd | None]]) -> Verdict:
        """Return the verdict on the goals that have been checked."""
        goals, dead_end = nearest(results)
        if dead_end is None:
            return cls(goals=goals)
        return cls(result="dead end", goals=goals, dead_end=dead_end, trace=dead_end.trace)

    def ended_by(self, error: BaseException) -> Verdict:
        """Keep what was found, and record that a limit or Ctrl-C has ended the search."""
        result, reason = ending(error)
        return replace(self, result=result, reason=reason)

    @property
    def is_unfinished(self) -> bool:
        """Whether the search ended early, and without a counterexample."""
        return self.result in ("stopped", "interrupted") and not self.trace

    def as_result(
        self, model: AnyModel, reductions: Reductions, statistics: Statistics, monitor: Monitor
    ) -> Result:
        """Combine the verdict with the counts of its search."""
        if self.trace:
            statistics = statistics._replace(depth=self.trace.length)
        return Result(
            model=model,
            reductions=reductions,
            result=self.result,
            reason=self.reason,
            trace=self.trace,
            unconfirmed=self.unconfirmed,
            goals=self.goals,
            dead_end=self.dead_end,
            refuted=self.refuted,
            last=self.last,
            under_way=self.under_way,
            seconds=monitor.elapsed(),
            peak_memory_bytes=peak_memory_bytes(),
            spent=dict(monitor.spent),
            **statistics._asdict(),
        )


def merge_goals(safety: Result, later: Result) -> Result:
    """Merge a finished safety search's counts with the verdict of a later search for goals."""
    return replace(
        safety,
        goals=safety.goals + later.goals,
        depth=later.depth if later.trace else safety.depth,
        result=later.result,
        reason=later.reason,
        seconds=later.seconds,
        dead_end=later.dead_end,
        trace=later.trace,
        unconfirmed=later.unconfirmed,
        last=later.last,
        under_way=later.under_way,
    )
