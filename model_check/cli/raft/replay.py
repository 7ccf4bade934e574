"""``python -m model_check replay`` without ``--model``: the steps that real nodes recorded."""

from pathlib import Path

from model_check.cli.report import StatusLine, replay_verdict
from model_check.diagrams.trace_export import write
from model_check.raft.replay.checks_without_replay import CHECKED
from model_check.raft.replay.record_files import name_of
from model_check.raft.replay.run import ReplayResult, last_steps, replay
from model_check.reporting.exit_codes import exit_code_of
from spec.invariants import FIGURE_3


def replay_records(directories: list[Path], trace: str | None) -> int:
    """Replay the records, print the result, and return the exit code."""
    line = StatusLine()

    def report(events: int) -> None:
        if line.is_due():
            line.show(f"{events:,} events")

    found = replay(directories, report)
    line.close()
    print(summary(found))
    if trace:
        path = found.path or last_steps(directories)
        write(path.trace(), Path(trace))
    return exit_code_of(
        is_violated=bool(found.unexplained or found.violation or found.observed),
        is_complete=not found.diverges,
        unanswered=_unanswered(found),
    )


def _unanswered(found: ReplayResult) -> list[str]:
    is_idle = {prop.name for prop in FIGURE_3}.isdisjoint(found.scope.checked)
    return ["no property of Figure 3 ever applied"] if is_idle else []


def summary(found: ReplayResult) -> str:
    """Format the result, with the verdict last."""
    members = ", ".join(map(name_of, found.members))
    lines = []
    if found.other_rules:
        versions = ", ".join(map(str, found.other_rules))
        lines.append(f"recorded by another release, under version {versions} of the rules")
    if found.diverges:
        lines.append(f"the current rules differ from them here: {found.diverges}")
        lines.append(f"checked in all records instead: {CHECKED}")
        lines.append("replayed since the upgrade:" if found.is_since_upgrade else "before that:")
    lines.append(f"{found.events:,} events of {members}, {found.first} to {found.last} UTC")
    lines.append(f"{found.states:,} states of the cluster checked")
    if found.observed:
        return "\n".join([*lines, "", f"violated: {found.observed}"])
    if found.violation:
        prop, values = found.violation.property, found.violation.values
        lines += ["", *(f"  {name} = {value}" for name, value in values.items()), ""]
        return "\n".join([*lines, f"violated: {prop.full_name}, at {found.last}"])
    if found.unexplained:
        return "\n".join([*lines, "", f"unexplained: {found.unexplained}"])
    if found.diverges:
        return "\n".join([*lines, "", "checked in part: no violation, but the rules differ"])
    for why in _unanswered(found):
        return "\n".join([*lines, "", f"inconclusive: every step follows the rules; {why}"])
    return "\n".join([*lines, "", replay_verdict("the rules", found.scope)])
