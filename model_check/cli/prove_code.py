"""``python -m model_check prove --code``: prove that ``spec`` refines the abstract protocol."""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from pathlib import Path

from model_check.proof.prover import solver_version
from model_check.proof.symbolic.covered_events import (
    ALL,
    NOT_COVERED,
    events_that_use,
    events_touched_by,
    must_be_refused,
)
from model_check.proof.symbolic.prove_refinement import Found, Subject, first_refused, prove
from model_check.raft.flags import UsageError
from model_check.raft.mutants import every, find
from model_check.reporting.result import EXIT_OK, EXIT_STOPPED, EXIT_VIOLATED

MAX_SHOWN_PATHS = 2
"""The number of unproved paths that are shown for each event."""
EVIDENCE = {
    "counterexample": "are refuted by a real step",
    "unproved": "leave a proof obligation open, without such a step",
    "unsupported": "use an expression that the executor does not support, which refutes nothing",
    "survives": "are proved although they must not be",
}


def run(subject: Subject, only: Sequence[str], json_path: str | None, *, quiet: bool) -> int:
    """Prove the steps of all events, or of those that use some rule; return the exit code.

    For a mutant, prove only the events that use the patched code, and stop at the first refutation.
    """
    events, found = chosen(only), []
    if subject.mutant and not only:
        events = events_touched_by(find(subject.mutant))
        if not events:
            raise UsageError(f"--mutant {subject.mutant}: it changes no rule that the proof covers")
    if not quiet:
        print(f"{'event':<24}{'paths':>7}{'queries':>9}{'seconds':>9}", flush=True)
    for event in prove(subject, events, os.cpu_count() or 1):
        found.append(event)
        if not quiet:
            print(format_row(event), flush=True)
        for why in [*dict.fromkeys(event.doubts)][:MAX_SHOWN_PATHS]:
            print("    " + why.replace("\n", "\n      "), flush=True)
        if subject.mutant and event.refuted:
            break
    proved = sum(event.status == "proved" for event in found)
    print(f"{proved} of {len(events)} events proved, {verdict(subject, found)}")
    if not only:
        print(f"not covered, explored within bounds only: {', '.join(NOT_COVERED)}")
    if json_path is not None:
        Path(json_path).write_text(to_json(subject, found), encoding="utf-8")
    if any(event.refuted for event in found):
        return EXIT_VIOLATED
    return EXIT_OK if proved == len(events) else EXIT_STOPPED


def run_mutants(subject: Subject) -> int:
    """Try to prove each mutant that violates the theorem, and print why the proof fails."""
    print("| mutant | bug | fails at | evidence | reason | s |\n|---|---|---|---|---|---|")
    bugs, counts = [mutant for mutant in every() if must_be_refused(mutant)], Counter[str]()
    with ProcessPoolExecutor() as pool:
        subjects = [replace(subject, mutant=bug.name) for bug in bugs]
        events = map(events_touched_by, bugs)
        for bug, found in zip(bugs, pool.map(first_failure, subjects, events), strict=True):
            counts[found.evidence if found else "survives"] += 1
            cells = ("**none**", "", "", "")
            if found is not None:
                why = found.doubts[0].splitlines()[0].removesuffix(" is false")
                cells = found.event, found.evidence, why, f"{found.seconds:.1f}"
            print(f"| {' | '.join((bug.name, bug.title, *cells))} |", flush=True)
    print(f"\nOf {len(bugs)} mutants:")
    for evidence, meaning in EVIDENCE.items():
        print(f"* {counts[evidence]} {meaning}")
    return EXIT_VIOLATED if counts["survives"] else EXIT_OK


def first_failure(subject: Subject, events: list[str]) -> Found | None:
    """Return the first event at which a mutant's proof fails, or ``None``.

    The mutant's own options are tried first, then those of the Raft paper.
    """
    paper = replace(subject, profile="paper")
    return first_refused(subject, events) or first_refused(paper, events)


def chosen(only: Sequence[str]) -> list[str]:
    """Return the events that are named, or whose steps use a named function."""
    if not only:
        return list(ALL)
    found = []
    for name in only:
        events = events_that_use(name)
        if not events:
            known = ", ".join(ALL)
            raise UsageError(
                f"--only {name}: no event has this name or uses such a function of spec; "
                f"the events are {known}"
            )
        found += events
    return list(dict.fromkeys(found))


def format_row(event: Found) -> str:
    """Format an event's row: its paths, queries, time and status."""
    status = event.status.replace("unknown", "open")
    return f"{event.event:<24}{event.paths:>7,}{event.queries:>9,}{event.seconds:>9.1f}  {status}"


def verdict(subject: Subject, found: Sequence[Found]) -> str:
    """Summarise a proof: the number of code paths, the solver, its seed and the CPU time."""
    paths, seconds = sum(e.paths for e in found), sum(e.seconds for e in found)
    return (
        f"{paths:,} paths, by {solver_version('z3')}, seed {subject.seed}, "
        f"in {seconds:.1f} s of CPU time"
    )


def to_json(subject: Subject, found: Sequence[Found]) -> str:
    """Format every event with its figures and open obligations as JSON."""
    events = [
        {
            "event": event.event,
            "status": event.status,
            "paths": event.paths,
            "queries": event.queries,
            "seconds": round(event.seconds, 3),
            "open": event.doubts,
        }
        for event in found
    ]
    header = {"profile": subject.profile, "mutant": subject.mutant, "seed": subject.seed}
    return json.dumps({**header, "events": events}, indent=2) + "\n"
