"""The verdicts on the theorems of ``prove --timing`` and ``prove --sessions``."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from textwrap import fill, indent

from model_check.cli.prove.flags import Options
from model_check.cli.prove.report import Report
from model_check.raft.proof.prover import Obligation, Status
from model_check.raft.proof.symbolic.scope import Limit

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
    is_exported: bool = False
    """Whether its queries were only written to files."""

    @property
    def status(self) -> Status:
        """Whether an obligation is refuted, a doubt is left, or it is exported or proved."""
        if self.doubts:
            return "refuted" if self.is_refuted else "unknown"
        return "exported" if self.is_exported else "proved"

    def add(self, obligation: Obligation, status: Status) -> None:
        """Record the answer to an obligation."""
        self.obligations += 1
        self.is_refuted |= status == "refuted"
        self.is_exported |= status == "exported"
        if status not in ("proved", "exported"):
            why = "has a counterexample" if status == "refuted" else "is undecided"
            self.doubts.append(f'{obligation.action}: "{obligation.lemma}" {why}')

    def describe(self, proved: str) -> str:
        """Format the theorem with its status, and the first reasons why it is not proved."""
        lines = [f"{self.name}: {'NOT PROVED' if self.doubts else proved}"]
        lines.append(indent(fill(self.statement, 96, break_on_hyphens=False), "    "))
        shown = [*dict.fromkeys(self.doubts)][:MAX_SHOWN]
        lines += ["  ! " + doubt.replace("\n", "\n    ") for doubt in shown]
        return "\n".join(lines)

    def json_fields(self) -> dict[str, object]:
        return {
            "theorem": self.name,
            "statement": self.statement,
            "status": self.status,
            "obligations": self.obligations,
            "open": self.doubts,
        }


def conclude(
    verdicts: Sequence[Verdict],
    options: Options,
    *,
    limits: Sequence[Limit],
    paths: int,
    seconds: float,
    symbols: Mapping[str, str] | None = None,
    not_tried: Sequence[str] = (),
) -> Report:
    """Print the theorems, and return the report on them.

    ``not_tried`` has the events that were left out. The theorems hold only if these are proved too.
    """
    proved = "proved in part" if not_tried else "proved"
    for verdict in verdicts:
        if verdict.doubts or not options.is_brief:
            print(verdict.describe(proved))

    failed = [verdict.name for verdict in verdicts if verdict.doubts]
    count = f"{len(verdicts) - len(failed)} of {len(verdicts)} theorems"
    obligations = sum(verdict.obligations for verdict in verdicts)
    context, remarks = [], []
    if symbols and not options.is_brief:
        context = ["where:", *(f"  {symbol}: {meaning}" for symbol, meaning in symbols.items())]
    if options.mutant:
        remarks.append(f"with --mutant {options.mutant}")
    if not_tried:
        remarks.append(f"a partial proof: {len(not_tried)} events were not tried")
    if failed:
        remarks.append(f"not proved: {', '.join(failed)}")
    return Report(
        statuses=[verdict.status for verdict in verdicts],
        proved=f"{count} {proved}, {obligations:,} obligations and {paths:,} paths,",
        exported=count,
        remarks=remarks,
        seconds=seconds,
        context=context,
        limits=limits,
        fields={
            "mutant": options.mutant,
            "complete": not (not_tried or failed),
            "not_tried": not_tried,
            "paths": paths,
            "seconds": round(seconds, 3),
            "theorems": [verdict.json_fields() for verdict in verdicts],
        },
    )
