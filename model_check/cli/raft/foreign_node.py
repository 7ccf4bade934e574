"""``--node``: select another Raft as the model, raise its bounds, and present its check."""

from __future__ import annotations

import logging
import time
from contextlib import redirect_stdout
from dataclasses import dataclass, replace

from model_check.cli.check_flags import Options
from model_check.cli.common_flags import ModelOptions
from model_check.cli.loading.load_model import load_node
from model_check.cli.raft.selection import CRASHES
from model_check.cli.selection import NETWORK, OnProgress, Search, Selection
from model_check.diagnostics.usage import UsageError, flag_of
from model_check.diagnostics.validation import validated
from model_check.raft.foreign_node.cluster import Cluster
from model_check.raft.foreign_node.host import STORE_FIRST
from model_check.raft.foreign_node.model import NodeModel
from model_check.reporting.limits import LimitReached, Progress
from model_check.reporting.result import Result
from model_check.reporting.trace_step import which

OF_A_SEARCH = {"servers": 3, "terms": 2, "log_length": 1}
OF_SINGLE_RUNS = {"servers": 3, "terms": 8, "log_length": 4}
"""The bounds that are not given, unless they rise."""
RISING = (1, 0), (2, 0), (2, 1), (3, 1), (3, 2), (4, 2)
"""The terms of each search, and its entries beyond those that one command needs."""
MOST_ROOM = 8
"""A command may need so long a log, since a node may write entries of its own first."""
BUDGET_S = 20.0
"""The CPU time of all these searches, unless ``--max-seconds`` gives another."""


def select(options: ModelOptions, location: str, *, is_search: bool) -> Selection:
    """Select the model of a node."""
    given = options.bounds.given() if options.bounds else {}
    others = [flag_of(name) for name in given if name not in OF_A_SEARCH]
    others += ["--with"] if options.bounds and options.bounds.features else []
    others += [flag_of(name) for name in ("model", "mutant", "refinement") if vars(options)[name]]
    if others:
        raise UsageError(f"{others[0]} cannot be combined with --node")
    bounds = (OF_A_SEARCH if is_search else OF_SINGLE_RUNS) | given
    start = load_node(location, options.set)
    logging.disable()  # a node's lines would be those of all runs at once
    model = NodeModel(start, **bounds, is_finite=is_search)
    validated(model)
    is_fixed = not isinstance(options, Options) or bool(options.after or options.scale_flag)
    rises = not is_fixed and given.keys() <= {"servers"}
    return NodeSelection(model, options.property, flags=_flags(location, model), rises=rises)


def _flags(location: str, model: NodeModel) -> list[str]:
    bounds = f"--servers {len(model.processes)} --terms {model.terms} --log-length"
    return ["--node", location, *bounds.split(), str(model.log_length)]


@dataclass(frozen=True)
class NodeSelection(Selection):
    """Another Raft within bounds."""

    model: NodeModel
    rises: bool = False

    def header(self, options: Options) -> list[str]:
        title = ", ".join([self.model.name, *options.set])
        rising = f"bounds: rising, for {options.max_seconds or BUDGET_S:g} CPU seconds"
        bounds = rising if self.rises else self.model.bounds()
        return [title, bounds, f"faults: {NETWORK}; {CRASHES}"]

    def run(self, search: Search, report: OnProgress, options: Options) -> tuple[Selection, Result]:
        """Search within rising bounds. Return a violation, or the largest exhausted search."""
        if not self.rises:
            return self, _with_question(search(self.model, report))
        budget_s = options.max_seconds or BUDGET_S
        deadline = time.process_time() + budget_s

        def report_in_time(progress: Progress) -> None:
            report(progress)
            if progress.doing == "exploring" and time.process_time() > deadline:
                raise LimitReached(f"{budget_s:g} CPU seconds (--max-seconds)")

        largest: tuple[NodeSelection, Result] | None = None
        room, rising = 1, [*RISING]
        while rising:
            terms, more = rising[0]
            model = NodeModel(self.model.start, len(self.model.processes), terms, room + more)
            chosen = replace(self, model=model, flags=_flags(self.flags[1], model))
            result = _with_question(search(model, report_in_time))
            if not options.quiet:
                print(f"{model.bounds()}: {result.result}, {result.states:,} states", flush=True)
            if not result.is_exhausted:
                break
            largest = chosen, replace(result, reason=f"the bounds: {model.bounds()}")
            if terms > 1 or not any(tally.holds for tally in result.witnesses):
                del rising[0]
            elif (room := room + 1) > MOST_ROOM:
                return largest
        is_unfinished = result.result == "stopped" and not (result.suspected or result.unconfirmed)
        if not largest or not (is_unfinished or result.is_exhausted):
            return chosen, result
        if largest[0].model.terms > 1:
            return largest
        only = f"only one term was exhausted, with no later leader ({largest[0].model.bounds()})"
        return chosen, replace(result, reason=f"{result.reason}; {only}")

    def advice(self, result: Result, options: Options) -> str:
        """Explain a crash within a call, or else run the node without faults and bounds."""
        if result.trace:
            crashes = (step for step in result.trace.steps if step.alternative > 1)
            if not (step := next(crashes, None)):
                return ""
            name = self.model.name_of(step.process)
            return f"In{which(step)}, {name} crashes before its last write.\n{STORE_FIRST}"
        try:
            with redirect_stdout(None):
                trial = Cluster(self.model.start, len(self.model.processes))
                trial.recover(trial.names)
        except Exception as error:
            return f"A run without faults and bounds fails, as test-node shows. {error}"
        if result.unanswered:
            return "The node commits without these bounds: raise --log-length or --terms."
        if not result.is_exhausted:
            return "Give it more time, or use test-node, which takes a node of any size."
        return "Entries have no contents, so only terms were compared." * trial.lacks_contents()

    def json_fields(self) -> dict[str, object]:
        model = self.model
        size = {"servers": len(model.processes), "terms": model.terms}
        return {"bounds": size | {"log_length": model.log_length}, "profile": None}


def _with_question(result: Result) -> Result:
    """Make an exhausted search inconclusive if it has missed a command, or a later leader."""
    missed = [f"never seen: {tally.property.name}" for tally in result.witnesses if tally.holds]
    if not (missed and result.is_exhausted):
        return result
    return replace(result, unanswered=(*result.unanswered, missed[0]))
