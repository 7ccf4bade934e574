"""``python -m model_check prove --timing``: prove time bounds of the rules."""

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace

from model_check.cli.prove import code as prove_code
from model_check.cli.prove.flags import Options
from model_check.cli.prove.report import Report
from model_check.cli.prove.theorems import Verdict, conclude
from model_check.diagnostics.usage import UsageError
from model_check.raft.proof.prover import Solver
from model_check.raft.proof.symbolic.prove_refinement import Found
from model_check.raft.proof.timing.catalog import LIMITS, SYMBOLS, THEOREMS, cases_of
from model_check.raft.proof.timing.refinement import TARGETS, TimingProof
from model_check.raft.proof.timing.small_models import why_no_model
from model_check.raft.proof.timing.theorem import Theorem


def run(options: Options, solve: Solver) -> Report:
    """Prove the steps of ``spec`` and then the theorems."""
    for name in options.only:
        if name not in TARGETS:
            raise UsageError(f"--only {name}: choose from the events {', '.join(TARGETS)}")
    events = [name for name in TARGETS if name in options.only or not options.only]
    subject = replace(prove_code.subject_of(options), proof=TimingProof)
    found = prove_code.attempt(subject, events, quiet=options.is_brief)

    begun, verdicts = time.process_time(), []
    for theorem in THEOREMS:
        verdict = verdict_of(theorem, solve, options.limit)
        verdict.doubts += unproved_steps(theorem, found)
        verdicts.append(verdict)
    return conclude(
        verdicts,
        options,
        limits=LIMITS,
        paths=sum(event.paths for event in found),
        seconds=time.process_time() - begun + sum(event.seconds for event in found),
        symbols=SYMBOLS,
        not_tried=[name for name in TARGETS if name not in events],
    )


def verdict_of(theorem: Theorem, solve: Solver, limit_s: float) -> Verdict:
    """Try a theorem's obligations up to the first that fails, and then check for vacuity."""
    verdict, cases = Verdict(theorem.name, theorem.statement), []
    for case in cases_of(theorem):
        cases.append(case)
        for obligation in case.obligations():
            verdict.add(obligation, solve(obligation).status)
            if verdict.doubts:
                return verdict
    for case in cases:
        if case.is_possible and (why := why_no_model(case.hypotheses, limit_s)):
            verdict.doubts.append(f"{case.name}: {why}")
    return verdict


def unproved_steps(theorem: Theorem, found: Sequence[Found]) -> Iterator[str]:
    """Yield what a theorem needs of the steps of ``spec``, but is not proved of them."""
    unneeded = {need for other in THEOREMS for need in other.needs} - set(theorem.needs)
    for event in found:
        reasons = [line for doubt in event.doubts for line in doubt.split("\n")]
        needed = [reason for reason in reasons if reason not in unneeded]
        if reasons and not needed and not (event.checked == 1 and event.happens):
            needed = ["the remaining paths"]
        for reason in needed:
            yield f"open for {event.event}: {reason}"
