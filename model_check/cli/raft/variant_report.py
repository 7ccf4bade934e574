"""The output of ``--variant``: a row for each search, the findings, the verdict and the JSON."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from textwrap import fill

from model_check.cli.raft.advice import command
from model_check.cli.raft.selection import RaftSelection
from model_check.cli.report import SCHEMA_VERSION, counterexample, scope_json
from model_check.model import Omission
from model_check.raft.bounds.flags import LOST_DISK, parse
from model_check.raft.bounds.quorum_sizes import unusual_quorums
from model_check.raft.bounds.setup import FEATURES
from model_check.raft.model.raft_model import LOST_WRITES, RaftModel
from model_check.raft.variant.answer import Answer, Failure, Kind, Searched
from model_check.raft.variant.ladder import Need, Rung
from model_check.reporting.scope import Scope
from model_check.reporting.trace import as_json
from spec.properties.catalog import PROPERTIES

WIDTH = 100
UNBOUNDED = (
    "These rules raise a term or lengthen a log in a step that the model does not bound, so a "
    "search need not end. Bound that step in model_check/raft/model/servers.py, and run this again."
)


def header(change: str) -> str:
    """Format the question, and the heading of the rows."""
    return (
        f"Are the rules in spec/ safe{change and f', with {change}'}?\n"
        "Each search tries every order of timeouts, crashes and message faults in its bounds.\n\n"
        f"{'search':<24}servers  terms  log{'states':>11}{'s':>6}"
    )


def row(searched: Searched, failures: Sequence[Failure], *, details: bool) -> str:
    """Format the result of one rung; with ``details`` also its flags."""
    rung, setup = searched.rung, searched.rung.setup
    remarks = [f"{one.failed.title}: FAILS" for one in failures if one.kind is not Kind.DIFFERENCE]
    if not searched.gap:
        remarks.insert(0, "guarantees hold" + " after a scenario" * bool(rung.scenario))
    elif not any(one.kind is Kind.GUARANTEE for one in failures):
        remarks.insert(0, f"incomplete: {searched.gap}")
    if details:
        remarks.append(rung.flags)
    figures = (
        f"{rung.purpose:<24}{setup.servers:>7}{setup.terms:>7}{setup.log_length:>5}"
        f"{searched.states:>11,}{searched.seconds:>6.1f}  "
    )
    return figures + f"\n{'':{len(figures)}}".join(remarks)


def findings(answer: Answer, subject: Sequence[str]) -> list[str]:
    """Describe the differences, the deciding counterexample, and what to run next.

    ``subject`` holds the flags of this check, which every advised command keeps.
    """
    lines = []
    if differences := _differences(answer):
        lines += ["These rules differ from Figure 2 and its extensions:", *differences, ""]
    if worst := answer.worst:
        caption = f"counterexample, with {worst.rung.flags}:"
        lines += counterexample(worst.trace, caption, RaftSelection.legend)
    elif doubtful := next((one for one in answer.doubtful if one.unconfirmed), None):
        assert doubtful.unconfirmed
        caption = f"unconfirmed counterexample, with {doubtful.rung.flags}:"
        lines += counterexample(doubtful.unconfirmed, caption, RaftSelection.legend)
    if answer.result in ("unsafe", "interrupted"):
        return lines
    if answer.disjoint_quorums:
        lines += [f"Safety rests on quorums that intersect, but {answer.disjoint_quorums}.", ""]
    if answer.leaves_bounds:
        lines += [fill(UNBOUNDED, WIDTH), ""]
    elif worst and worst.kind is Kind.SUPPORTING:
        lines += _after_supporting(worst, subject)
    elif stopped := [one for one in answer.searches if one.gap and one.states]:
        for name in dict.fromkeys(name for one in answer.searches for name in one.refuted):
            lines.append(f"These rules do not allow the reduction {name}, so searches are larger.")
        next_power = 10 ** len(str(max(one.states for one in stopped)))
        more = command("--variant", *subject, "--max-states", str(next_power))
        lines += ["To take the incomplete searches further:", more, ""]
    return lines


def _differences(answer: Answer) -> list[str]:
    texts = [
        f"{one.failed.full_name} no longer holds: {one.failed.sentence}"
        for one in answer.of_kind(Kind.DIFFERENCE)
    ]
    if quorums := _quorums():
        texts.append(f"Quorums are not majorities: {'; '.join(quorums)}.")
    return [fill(text, WIDTH, initial_indent="  * ", subsequent_indent="    ") for text in texts]


def _quorums() -> list[str]:
    return [text for size in range(1, 6) for text in unusual_quorums(size)]


def _after_supporting(failure: Failure, subject: Sequence[str]) -> list[str]:
    """Explain why an invariant matters, and advise searches that go further than its rung."""
    setup = failure.rung.setup
    why = (
        "Raft's argument for its guarantees needs this invariant. So either a longer run loses "
        "data, or the change is safe for a reason that the invariant must be edited to allow."
    )
    notes = [p.note for p in PROPERTIES if p.name == failure.failed.name and p.note]
    same = [*subject, *failure.rung.flags.split()]
    further = [*same, "--terms", str(setup.terms + 1), "--log-length", str(setup.log_length + 1)]
    return [
        fill(" ".join([why, *notes]), WIDTH),
        "To search one term and one entry further:",
        command("--variant", *_last_of_each(further)),
        "",
    ]


def _last_of_each(arguments: Sequence[str]) -> list[str]:
    """Drop the bounds that later ones override."""
    kept = list(arguments)
    for flag in ("--servers", "--terms", "--log-length"):
        while kept.count(flag) > 1:
            at = kept.index(flag)
            del kept[at : at + 2]
    return kept


def verdict(answer: Answer) -> str:
    """Return the answer in one line, with what it covers."""
    worst, remarks = answer.worst, scope_of(answer).remarks
    if answer.result == "unsafe":
        assert worst
        assert worst.trace.violation
        error = worst.trace.violation.failure
        shorter = "" if worst.is_shortest else "; there may be a shorter counterexample"
        return f"unsafe: {worst.failed.full_name} is violated{error and f': {error}'}{shorter}"
    doubts = [
        f"the supporting invariant {one.failed.full_name} is violated"
        for one in answer.of_kind(Kind.SUPPORTING)
    ]
    doubts += filter(None, [answer.disjoint_quorums])
    doubts += [
        f"{one.failed.full_name} can become unreachable" for one in answer.of_kind(Kind.DEAD_END)
    ]
    doubts += [f"{_brief(one.rung)} has an unconfirmed {_finding(one)}" for one in answer.doubtful]
    if answer.unfinished:
        doubts.append("the searches are incomplete")
    covered = f"up to {_covered(answer)} (servers/terms/log length)"
    if answer.result == "safe":
        return f"safe: the guarantees and supporting invariants hold {covered}{remarks}"
    if answer.result == "dead end":
        return f"dead end: {', and '.join(doubts)}; safe {covered}{remarks}"
    but = f", but {', and '.join(doubts)}" if doubts else ""
    return f"{answer.result}: no guarantee has failed{but}{remarks}"


def _finding(searched: Searched) -> str:
    return f"violation of {', '.join(searched.suspected)}" if searched.suspected else "dead end"


def _covered(answer: Answer) -> str:
    """List the exhausted bounds that no others include."""
    rungs = [one.rung for one in answer.searches if not (one.gap or one.rung.scenario)]
    largest = [rung for rung in rungs if not any(_is_below(rung, other) for other in rungs)]
    return ", ".join(sorted({*map(_brief, largest)}))


def _is_below(rung: Rung, other: Rung) -> bool:
    """Return whether another rung differs only by more terms or longer logs."""
    low, high = rung.setup, other.setup
    terms, length = max(low.terms, high.terms), max(low.log_length, high.log_length)
    return low != high and replace(low, terms=terms, log_length=length) == high


def _brief(rung: Rung) -> str:
    setup = rung.setup
    words = [f"{setup.servers}/{setup.terms}/{setup.log_length}"]
    words += sorted(parse(rung.flags).features)
    if setup.profile != "paper":
        words.append(f"{setup.profile} profile")
    return " ".join(words)


def scope_of(answer: Answer) -> Scope:
    """Combine what the searches have covered."""
    searches = answer.searches
    omissions = [Omission("bound", one.rung.flags) for one in searches if not one.gap]
    omissions.append(Omission("witness", "witnesses"))
    by_gap: dict[str, list[str]] = {}
    for one in searches:
        if one.gap:
            by_gap.setdefault(one.gap, []).append(_brief(one.rung))
    omissions += [Omission("behaviour", ", ".join(some), gap) for gap, some in by_gap.items()]
    used = {name for one in searches for name in parse(one.rung.flags).features}
    unused = [name for name in (*FEATURES, LOST_DISK) if name not in used]
    omissions.append(Omission("behaviour", ", ".join(unused), "see --with"))
    for one in searches:
        omissions += _left_out_by_model(one.rung)
    checked = [name for one in searches for name in one.checked]
    checked += [one.failed.name for one in answer.failures]
    return Scope(checked=tuple(dict.fromkeys(checked)), omissions=tuple(dict.fromkeys(omissions)))


def _left_out_by_model(rung: Rung) -> list[Omission]:
    """Return what the model of a rung omits, except for lost writes, which other rungs have."""
    omissions = RaftModel(rung.setup).left_unchecked()
    return [one for one in omissions if one.kind != "bound" and one != LOST_WRITES]


def to_json(answer: Answer) -> dict[str, object]:
    """Return the machine-readable answer; docs/raft/variants.md describes it."""
    worst = answer.worst
    violation = worst.trace.violation if worst else None
    return {
        "schema_version": SCHEMA_VERSION,
        "result": answer.result,
        "exit_code": answer.exit_code,
        "scope": scope_json(scope_of(answer)),
        "violated": violation.property.name if violation else None,
        "trace": as_json(worst.trace) if worst else None,
        "failures": [
            {"name": one.failed.name, "kind": one.kind.name.lower(), "flags": one.rung.flags}
            for one in answer.failures
        ],
        "unusual_quorums": _quorums(),
        "disjoint_quorums": answer.disjoint_quorums or None,
        "searches": [
            {
                "purpose": one.rung.purpose,
                "flags": one.rung.flags,
                "scenario": one.rung.scenario or None,
                "required": one.rung.need is not Need.OPTIONAL,
                "exhausted": not one.gap,
                "reason": one.gap or None,
                "states": one.states,
                "seconds": round(one.seconds, 3),
                "refuted_reductions": one.refuted,
                "unconfirmed": _finding(one) if one in answer.doubtful else None,
            }
            for one in answer.searches
        ],
    }
