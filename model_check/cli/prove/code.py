"""``python -m model_check prove --code``: prove that ``spec`` refines the abstract protocol."""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from pathlib import Path
from textwrap import fill

from model_check.cli.raft.advice import command
from model_check.diagnostics.usage import UsageError
from model_check.raft.bounds.setup import PROFILES
from model_check.raft.model.property_tiers import TIERS
from model_check.raft.mutants import every, find
from model_check.raft.proof.prover import solver_version
from model_check.raft.proof.symbolic.coverage.covered_events import (
    ALL,
    NEW_EVENTS,
    events_that_use,
    events_touched_by,
    must_be_refused,
)
from model_check.raft.proof.symbolic.inputs.schema import declared
from model_check.raft.proof.symbolic.prove_refinement import (
    Found,
    Subject,
    first_refused,
    gaps_of,
    prove,
)
from model_check.raft.proof.symbolic.scope import FIXED, LIMITS
from model_check.reporting.result import EXIT_OK, EXIT_STOPPED, EXIT_VIOLATED
from spec.options import Options
from spec.properties.base import Tier

MAX_SHOWN_PATHS = 2
"""The number of unproved paths that are shown for each event."""
REFUTED = (
    "The step shown is not a step of the abstract protocol, or breaks a rule that the "
    "proof relies on. The state before it need not be reachable."
)
OPEN = "The proof is incomplete."
MAY_BE_SAFE = "No guarantee is shown to fail, so the rules may still be safe. To find out:"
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
    if gaps := report_gaps(subject):
        events, found = list(ALL), [Found(event, open=gaps) for event in ALL]
    else:
        events = chosen(subject, only)
        found = attempt(subject, events, quiet=quiet)
    print(scope(subject, quiet=quiet))
    if any(event.doubts for event in found):
        print(meaning_of_failure(subject, found))
    print(verdict(subject, events, found))
    if json_path is not None:
        Path(json_path).write_text(to_json(subject, found), encoding="utf-8")
    if any(event.refuted for event in found):
        return EXIT_VIOLATED
    proved = sum(event.status == "proved" for event in found)
    return EXIT_OK if proved == len(events) else EXIT_STOPPED


def meaning_of_failure(subject: Subject, found: Sequence[Found]) -> str:
    """Say what a failed proof shows about safety, and which command can show more."""
    meaning = REFUTED if any(event.refuted for event in found) else OPEN
    conclusion, flags = MAY_BE_SAFE, ["--variant"]
    if subject.mutant:
        violated = find(subject.mutant).at_its_harm().noticed_by
        if TIERS.get(violated) is Tier.SAFETY:
            conclusion, flags = f"This mutant also violates the guarantee {violated}:", ["--harm"]
        flags = ["--mutant", subject.mutant, *flags]
    return "\n".join([fill(meaning, 100), conclusion, command(*flags)])


def attempt(subject: Subject, events: Sequence[str], *, quiet: bool) -> list[Found]:
    """Try to prove the events, and print each result when it is complete."""
    found = []
    if not quiet:
        print(f"{'event':<24}{'paths':>7}{'queries':>9}{'seconds':>9}", flush=True)
    for event in prove(subject, events, os.cpu_count() or 1):
        found.append(event)
        if not quiet:
            print(format_row(event), flush=True)
        elif event.doubts:
            print(f"{status_of(event)}: {event.event}")
        print_doubts(event)
        if subject.mutant and event.refuted:
            break
    return found


def export(subject: Subject, only: Sequence[str]) -> int:
    """Write the queries of each event to a folder of ``subject.export``; return the exit code."""
    if report_gaps(subject):
        return EXIT_STOPPED
    events = chosen(subject, only)
    found = list(prove(subject, events, os.cpu_count() or 1))
    incomplete = [event for event in found if event.doubts]
    for event in incomplete:
        print(f"open: {event.event}")
        print_doubts(event)
    print(scope(subject, quiet=True))
    print(
        f"the queries of {len(found) - len(incomplete)} of all {len(ALL)} events are written to "
        f"{subject.export}; every answer must be unsat"
    )
    return EXIT_STOPPED if incomplete else EXIT_OK


def report_gaps(subject: Subject) -> list[str]:
    """Print and return the parts of the rules that the proof would miss."""
    for gap in gaps_of(subject):
        print(f"open: {gap}")
    return gaps_of(subject)


def print_doubts(event: Found) -> None:
    """Print the first reasons why an event is not proved."""
    for why in [*dict.fromkeys(event.doubts)][:MAX_SHOWN_PATHS]:
        print("    " + why.replace("\n", "\n      "), flush=True)


def run_mutants(subject: Subject) -> int:
    """Try to prove each mutant that violates the theorem, and print why the proof fails."""
    if report_gaps(replace(subject, mutant=None)):  # every mutant would fail for these
        return EXIT_STOPPED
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


def chosen(subject: Subject, only: Sequence[str]) -> list[str]:
    """Return the events that are named, or whose steps use a named or a mutated function."""
    if not (only or subject.mutant):
        return list(ALL)
    found = []
    if subject.mutant and not only:
        found = events_touched_by(find(subject.mutant))
        if not found:
            raise UsageError(f"--mutant {subject.mutant}: it changes no rule that the proof covers")
    for name in only:
        events = events_that_use(name)
        if not events:
            known = ", ".join(ALL)
            raise UsageError(
                f"--only {name}: no event has this name or uses such a function of spec; "
                f"the events are {known}"
            )
        found += events
    return list(dict.fromkeys([*found, *NEW_EVENTS]))


def status_of(event: Found) -> str:
    return event.status.replace("unknown", "open")


def format_row(event: Found) -> str:
    """Format an event's row: its paths, queries, time and status."""
    status = status_of(event)
    return f"{event.event:<24}{event.paths:>7,}{event.queries:>9,}{event.seconds:>9.1f}  {status}"


def scope(subject: Subject, *, quiet: bool) -> str:
    """Format the options of a proof, and what it excludes or assumes."""
    options = [f"{name}={value}" for name, value in options_of(subject).items()]
    lines = [f"options: {', '.join(options)}"]
    if quiet:
        lines.append(f"excluded or assumed: {', '.join(limit.name for limit in LIMITS)}")
    else:
        lines += ["excluded or assumed:", *(f"  {each.name}: {each.statement}" for each in LIMITS)]
    wrapped = [fill(line, 100, subsequent_indent="    ", break_on_hyphens=False) for line in lines]
    return "\n".join(wrapped)


def verdict(subject: Subject, events: Sequence[str], found: Sequence[Found]) -> str:
    """Say what is proved, of which rules, and with how many paths, which solver and what time."""
    proved = sum(event.status == "proved" for event in found)
    paths, seconds = sum(e.paths for e in found), sum(e.seconds for e in found)
    rules = f"--profile {subject.profile}" + f" --mutant {subject.mutant}" * bool(subject.mutant)
    left = len(untried(found))
    return (
        f"{proved} of {len(events)} events proved, {paths:,} paths, with {rules}, "
        f"by {solver_version(subject.solver)}, seed {subject.seed}, in {seconds:.1f} s of CPU time"
        + f"; a partial proof: {left} of all {len(ALL)} events were not tried"
        * bool(left)
    )


def untried(found: Sequence[Found]) -> list[str]:
    """Return the events without a result."""
    return [event for event in ALL if event not in {each.event for each in found}]


def options_of(subject: Subject) -> dict[str, object]:
    """Return the value of each option in the proof; ``"any"`` if it is symbolic."""
    if subject.profile in PROFILES:
        return {name: getattr(PROFILES[subject.profile], name) for name in declared(Options)}
    return {name: FIXED.get((Options, name), "any") for name in declared(Options)}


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
    covered = {
        "solver": solver_version(subject.solver),
        "complete": not untried(found) and all(event.status == "proved" for event in found),
        "not_tried": untried(found),
        "gaps": gaps_of(subject),
        "options": options_of(subject),
        "limits": {limit.name: limit.statement for limit in LIMITS},
    }
    return json.dumps({**header, **covered, "events": events}, indent=2, default=str) + "\n"
