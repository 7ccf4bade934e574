"""Write the files that ``--json`` and ``--trace`` name."""

from __future__ import annotations

import json
import shlex
from collections.abc import Sequence
from pathlib import Path
from textwrap import indent

from model_check.cli.common_flags import ModelOptions
from model_check.reporting.trace import Trace


def save_json(content: object, path: str) -> None:
    """Write the result to ``--json``."""
    Path(path).write_text(json.dumps(content, indent=2) + "\n", encoding="utf-8")


def save_trace(
    trace: Trace | None, path: Path, options: ModelOptions, subject: Sequence[str]
) -> None:
    """Write the counterexample to ``--trace``, or a placeholder if there is none."""
    kind = path.suffix.lower()
    if trace is None:
        placeholders = {".json": '{"violated": null, "steps": []}', ".py": "# no counterexample"}
        path.write_text(placeholders.get(kind, "no counterexample") + "\n", encoding="utf-8")
    elif kind == ".py" and trace.violation is None:  # not testable along one run
        path.write_text(indent(f"{trace}\n", "# ", lambda _: True), encoding="utf-8")
    elif kind == ".py":
        from model_check.cli.counterexample_test import as_test

        model_flags = ["--model", options.model] if options.model else []
        model_flags += [f"--set={setting}" for setting in options.set]
        more = ["--refinement"] if options.refinement else []
        flags = shlex.join([*model_flags, *subject, *more])
        path.write_text(as_test(trace, flags), encoding="utf-8")
    else:
        from model_check.diagrams.trace_export import write

        write(trace, path, setup=shlex.join(subject))
