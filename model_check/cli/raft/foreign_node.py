"""``--node``: select another Raft in Python as the model, and present its check."""

from __future__ import annotations

import logging
from contextlib import redirect_stdout
from dataclasses import dataclass

from model_check.cli.check_flags import Options
from model_check.cli.common_flags import ModelOptions
from model_check.cli.loading.load_model import load_node
from model_check.cli.raft.selection import CRASHES
from model_check.cli.selection import NETWORK, Selection
from model_check.diagnostics.usage import UsageError, flag_of
from model_check.diagnostics.validation import validated
from model_check.raft.foreign_node.cluster import Cluster
from model_check.raft.foreign_node.model import NodeModel
from model_check.reporting.result import Result

OF_A_SEARCH = {"servers": 3, "terms": 2, "log_length": 1}
OF_SINGLE_RUNS = {"servers": 3, "terms": 8, "log_length": 4}
"""The default bounds."""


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
    flags = [word for name, value in bounds.items() for word in (flag_of(name), str(value))]
    return NodeSelection(model, options.property, flags=["--node", location, *flags])


@dataclass(frozen=True)
class NodeSelection(Selection):
    """Another Raft within bounds."""

    model: NodeModel

    def header(self, options: Options) -> list[str]:
        title = ", ".join([self.model.name, *options.set])
        return [title, self.model.bounds(), f"faults: {NETWORK}; {CRASHES}"]

    def advice(self, result: Result, options: Options) -> str:
        """Give the likely cause if nothing was committed."""
        if not result.unanswered:
            return ""
        try:
            with redirect_stdout(None):
                cluster = Cluster(self.model.start, len(self.model.processes))
                cluster.recover(cluster.names)
        except AssertionError as error:
            return str(error)
        return "The node commits without these bounds: raise --log-length or --terms."
