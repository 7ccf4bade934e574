"""The results of ``prove --timing`` and ``prove --sessions``: text, JSON and exit code."""

from __future__ import annotations

import argparse
import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from textwrap import fill, indent

from model_check.raft.proof.prover import Obligation, Status, solver_version
from model_check.raft.proof.symbolic.scope import Limit
from model_check.reporting.result import EXIT_OK, EXIT_STOPPED, EXIT_VIOLATED

MAX_SHOWN = 4
"""The number of reasons that are shown for a theorem that is not proved."""


@dataclass
class Verdict:
    """The result for one theorem."""

    name: str
    statement: str
    obligations: int = 0
    doubts: list[str] = field(default_factory=list)
    """The reasons why it is not proved."""
    is_refuted: bool = False
    """Whether an obligation has a counterexample, whose state may be unreachable."""

    @property
    def status(self) -> Status:
        """Whether it is proved, an obligation is refuted, or neither."""
        return "refuted" if self.is_refuted else "unknown" if self.doubts else "proved"

    def add(self, obligation: Obligation, status: Status) -> None:
        """Record the answer to an obligation."""
        self.obligations += 1
        self.is_refuted |= status == "refuted"
        if status != "proved":
            why = "has a counterexample" if status == "refuted" else "is undecided"
            self.doubts.append(f'{obligation.action}: "{obligation.lemma}" {why}')


@dataclass
class Report:
    """The results of one run."""

    verdicts: Sequence[Verdict]
    limits: Sequence[Limit]
    paths: int
    seconds: float
    """CPU time."""
    symbols: dict[str, str] = field(default_factory=dict)
    not_tried: Sequence[str] = ()
    """The events that were left out. The theorems then hold only if these are proved too."""

    @property
    def proved(self) -> str:
        """What is said of a theorem about which there is no doubt."""
        return "proved in part" if self.not_tried else "proved"

    def publish(self, options: argparse.Namespace) -> int:
        """Print the results, write the JSON if it is wanted, and return the exit code."""
        for verdict in self.verdicts:
            if verdict.doubts or not (options.quiet or options.export):
                print(self.describe(verdict))
        print(self.scope(quiet=bool(options.quiet or options.export)))
        print(self.summary(options))
        if options.json is not None:
            Path(options.json).write_text(self.to_json(options), encoding="utf-8")
        if any(verdict.is_refuted for verdict in self.verdicts):
            return EXIT_VIOLATED
        return EXIT_STOPPED if any(verdict.doubts for verdict in self.verdicts) else EXIT_OK

    def describe(self, verdict: Verdict) -> str:
        """Format a theorem with its status, and the first reasons why it is not proved."""
        lines = [f"{verdict.name}: {'NOT PROVED' if verdict.doubts else self.proved}"]
        lines.append(indent(fill(verdict.statement, 96, break_on_hyphens=False), "    "))
        shown = [*dict.fromkeys(verdict.doubts)][:MAX_SHOWN]
        lines += ["  ! " + doubt.replace("\n", "\n    ") for doubt in shown]
        return "\n".join(lines)

    def scope(self, *, quiet: bool) -> str:
        """Format what the symbols mean, and what the proof excludes or assumes."""
        if quiet:
            return f"excluded or assumed: {', '.join(limit.name for limit in self.limits)}"
        lines = ["where:"] if self.symbols else []
        lines += [f"  {symbol}: {meaning}" for symbol, meaning in self.symbols.items()]
        lines += ["excluded or assumed:"]
        lines += [f"  {limit.name}: {limit.statement}" for limit in self.limits]
        return "\n".join(fill(line, 100, subsequent_indent="    ") for line in lines)

    def summary(self, options: argparse.Namespace) -> str:
        """Format the last line."""
        failed = [verdict.name for verdict in self.verdicts if verdict.doubts]
        count = f"{len(self.verdicts) - len(failed)} of {len(self.verdicts)} theorems"
        obligations = sum(verdict.obligations for verdict in self.verdicts)
        if options.export:
            parts = [f"the queries of {count} are written to {options.export}"]
            parts.append("every answer must be unsat")
        else:
            parts = [
                f"{count} {self.proved}, {obligations:,} obligations and {self.paths:,} paths, "
                f"by {solver_version(options.solver)}, seed {options.seed}, "
                f"in {self.seconds:.1f} s of CPU time"
            ]
        if options.mutant:
            parts.append(f"with --mutant {options.mutant}")
        if self.not_tried:
            parts.append(f"a partial proof: {len(self.not_tried)} events were not tried")
        if failed:
            parts.append(f"not proved: {', '.join(failed)}")
        return "; ".join(parts)

    def to_json(self, options: argparse.Namespace) -> str:
        """Format the results as JSON."""
        theorems = [
            {
                "theorem": verdict.name,
                "statement": verdict.statement,
                "status": verdict.status,
                "obligations": verdict.obligations,
                "open": verdict.doubts,
            }
            for verdict in self.verdicts
        ]
        result = {
            "solver": solver_version(options.solver),
            "seed": options.seed,
            "mutant": options.mutant,
            "complete": not (self.not_tried or any(each.doubts for each in self.verdicts)),
            "not_tried": self.not_tried,
            "limits": {limit.name: limit.statement for limit in self.limits},
            "paths": self.paths,
            "seconds": round(self.seconds, 3),
            "theorems": theorems,
        }
        return json.dumps(result, indent=2) + "\n"
