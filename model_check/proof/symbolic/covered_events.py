"""Which events are proved, and which functions of ``spec`` they use."""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterator
from functools import cache
from types import CodeType, FunctionType

from model_check.proof.symbolic.contracts import PARTS
from model_check.proof.symbolic.events import EVENTS
from model_check.proof.symbolic.lift import production
from model_check.proof.symbolic.obligations import PROVED
from model_check.proof.symbolic.progress_ranking import EXCHANGES
from model_check.proof.symbolic.prove_refinement import AGREED
from model_check.raft.mutants import Mutant, patched
from spec import messages
from spec.progress import GOALS

ALL = (AGREED, *PARTS, *EVENTS, *EXCHANGES)
"""All proof targets: helper rules, events and round trips."""
NOT_COVERED = "leases", "single-server changes"
"""Options that the proof does not cover; both profiles have them off."""


IMPLIED = (
    *("election_safety", "one_vote_per_term", "term_never_decreases", "elected_by_a_quorum"),
    *("older_answers_are_ignored", "older_requests_are_rejected", "leader_append_only"),
    *("leader_completeness", "state_machine_safety", "log_matching_sent", "log_terms_ascend"),
    *("acknowledge_only_verified", "match_index_truthful", "durable_index_truthful"),
    *("commit_by_current_term", "committed_on_a_quorum", "joint_consensus_between"),
    *("latest_configuration_in_force", "one_change_at_a_time", "snapshot_is_committed"),
    *("snapshot_replaces_log", "snapshots_agree", "snapshots_remember", "older_snapshot_ignored"),
    *("compaction_only_covers", "reads_are_confirmed", "waiting_reads_get_a_round"),
    *("within_bounds", "no_exception"),
    *(prop.__name__ for prop in PROVED),
    *(goal.name for goal in GOALS),
)
"""Properties of ``spec`` that the theorem implies: a mutant that violates one cannot be proved."""

ALLOWED = ("X67",)
"""Mutants that violate one of these but are safe: a joint configuration begins early."""


def must_be_refused(mutant: Mutant) -> bool:
    """Return whether a mutant violates a proved property under options that are covered."""
    if mutant.scenario:
        return False
    options = mutant.setup.options
    is_covered = not (options.leases or options.single_server_changes)
    breaks = mutant.noticed_by in IMPLIED and mutant.name not in ALLOWED
    return is_covered and breaks and bool(events_touched_by(mutant))


def events_that_use(name: str) -> list[str]:
    """Return the events that may call this function of ``spec``, or the event of this name."""
    return [event for event in ALL if name == event or name in functions_of(event)]


def events_touched_by(mutant: Mutant) -> list[str]:
    """Return the events whose steps may call a function that the mutant changes."""
    if mutant.scenario:
        return []
    changed: set[str] = set()
    for module in {patch.module for patch in mutant.patches}:
        sources = inspect.getsource(production()[module]), patched(mutant, module)
        changed |= {name for name, _ in set.symmetric_difference(*map(_definitions, sources))}
    return [event for event in ALL if changed & functions_of(event)]


def _definitions(source: str) -> set[tuple[str, str]]:
    return {(getattr(part, "name", ""), ast.dump(part)) for part in ast.parse(source).body}


@cache
def functions_of(event: str) -> set[str]:
    """Return the functions that a step with this event may call."""
    rules = {
        name: value.__code__
        for module in production().values()
        for name, value in vars(module).items()
        if isinstance(value, FunctionType) and value.__module__.startswith("spec.")
    }
    handler = (
        event
        if event in (AGREED, *PARTS)
        else "on_" + re.sub("(?<!^)(?=[A-Z])", "_", event).lower()
    )
    found = (
        {"step", *(["receive", "receive_extension"] if is_message(event) else [])}
        if event in EVENTS
        else set()
    )
    names = [handler, *(["update_term", "reject_stale_term"] if is_message(event) else [])]
    while names:
        name = names.pop()
        if name in rules and name not in found and (name == event or name not in (AGREED, *PARTS)):
            found.add(name)
            names += called(rules[name])
    return found


def is_message(event: str) -> bool:
    """Return whether the event is the arrival of a message."""
    return hasattr(messages, event)


def called(code: CodeType) -> Iterator[str]:
    """Yield all names that a function looks up, including in its comprehensions."""
    yield from code.co_names
    yield from code.co_varnames[: code.co_argcount]  # Figure 2 rules passed to an extension
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from called(constant)
