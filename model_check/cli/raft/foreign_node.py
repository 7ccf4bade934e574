"""``--node``: select another Raft as the model, and present its check."""

import logging
from collections.abc import Callable
from contextlib import closing, redirect_stdout
from dataclasses import asdict, dataclass, replace
from functools import partial

from model_check.cli.check_flags import Options
from model_check.cli.common_flags import ModelOptions
from model_check.cli.loading.load_model import load_node
from model_check.cli.raft.rising_bounds import RisingBounds, with_question
from model_check.cli.raft.selection import CRASHES
from model_check.cli.selection import NETWORK, OnProgress, Search, Selection
from model_check.diagnostics.usage import UsageError, flag_of
from model_check.diagnostics.validation import validated
from model_check.raft.foreign_node.cluster import Cluster
from model_check.raft.foreign_node.host import OTHER_READ, STORE_FIRST
from model_check.raft.foreign_node.model import NodeModel
from model_check.reporting.limits import Progress
from model_check.reporting.result import Result
from model_check.reporting.trace_step import which

OF_A_SEARCH = {"servers": 3, "terms": 2, "log_length": 1}
OF_SINGLE_RUNS = {"servers": 3, "terms": 8, "log_length": 4}
"""The bounds that are not given, unless they rise."""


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
    """Return the flags of a model that has all runs of this one."""
    size = f"--servers {len(model.processes)} --terms {model.bounds.terms}"
    return ["--node", location, *size.split(), "--log-length", str(model.bounds.log_length)]


@dataclass(frozen=True)
class NodeSelection(Selection):
    """Another Raft within bounds."""

    model: NodeModel
    rises: bool = False

    def bounds(self) -> list[str]:
        return [self.model.size(), str(self.model.bounds)]

    def header(self, options: Options) -> list[str]:
        title = ", ".join([self.model.name, *options.set])
        bounds = "rising bounds" if self.rises else self.model.bounds
        return [title, f"{self.model.size()}, {bounds}", f"faults: {NETWORK}; {CRASHES}"]

    def run(self, search: Search, report: OnProgress, options: Options) -> tuple[Selection, Result]:
        report = partial(_without_witnesses, report)
        if not self.rises:
            return self, with_question(search(self.model, report))
        has_limit = bool(options.max_states or options.max_seconds)
        rising = RisingBounds(self.model, search, report, self._say(options), has_limit=has_limit)
        result = rising.run()
        return replace(self, model=rising.model, flags=_flags(self.flags[1], rising.model)), result

    def _say(self, options: Options) -> Callable[[str], None]:
        return lambda line: None if options.quiet else print(line, flush=True)

    def overview(self, result: Result) -> list[str]:
        """Name the witnesses, which show that the question was asked."""
        lines = [line for line in super().overview(result) if "witnesses" not in line]
        reached = [tally.property.name for tally in result.witnesses if not tally.holds]
        lines += [f"reached: {', '.join(reached)}"] if reached else []
        return [*lines, OTHER_READ] if self.model.host.has_other_read else lines

    def advice(self, result: Result, options: Options) -> str:
        """Explain a crash within a call, or else run the node without faults and bounds."""
        if result.trace:
            crashes = (step for step in result.trace.steps if step.alternative > 1)
            if not (step := next(crashes, None)):
                return ""
            name = self.model.name_of(step.process)
            return f"In{which(step)}, {name} crashes before its last write.\n{STORE_FIRST}"
        try:
            start, servers = self.model.nodes.start, len(self.model.processes)
            with redirect_stdout(None), closing(Cluster(start, servers)) as trial:
                trial.use_everything()
        except Exception as error:
            return f"A run without faults and bounds fails, as test-node shows. {error}"
        if result.unanswered:
            return "The node commits without these bounds: raise --log-length or --terms."
        if not result.is_exhausted:
            return "Give it more time with --max-seconds, or use test-node, which takes any node."
        return "Entries have no contents, so only terms were compared." * trial.lacks_contents()

    def json_fields(self) -> dict[str, object]:
        bounds = {"servers": len(self.model.processes), **asdict(self.model.bounds)}
        return {"bounds": bounds, "profile": None}


def _without_witnesses(report: OnProgress, progress: Progress) -> None:
    """Do not announce the search for the witnesses, with which each check of a node ends."""
    if "witnesses" not in progress.doing:
        report(progress)
