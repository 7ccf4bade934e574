"""Compare the proof of a new or edited invariant with random walks, before it is reported."""

from collections.abc import Iterable
from dataclasses import replace

from model_check.raft.proof.symbolic.coverage.reviewed import changed, full_name, is_edited, rules
from model_check.raft.proof.symbolic.invariants.proof import BY_NAME
from model_check.raft.proof.symbolic.prove_refinement import Found
from model_check.raft.proof.symbolic.proved_properties import unread_at_best
from model_check.raft.random_walks import Refutation

AT_FAULT = "Z3 had proved it from the lemmas, so the proof is at fault."


def edited_among(names: Iterable[str]) -> list[str]:
    """Return the properties that are new or edited, also through a helper."""
    return [name for name in names if is_edited(full_name(BY_NAME[name]))]


def with_refutation(found: Found, refutation: Refutation) -> Found:
    """Return the result for an invariant that a walk violates. It has the status "open"."""
    lines = ["it is false: a random walk violates it. The shortened run:", str(refutation.trace)]
    if not found.doubts:
        lines += [AT_FAULT, _suspect()]
    lines += ["To repeat the walks:", f"  {refutation.command(found.event)}"]
    return replace(found, open=["\n".join(lines)])


def _suspect() -> str:
    if edits := [*sorted(changed() & rules()), *unread_at_best().names]:
        return f"It assumes what may be false after your edit of {', '.join(edits)}."
    return "Unless you have edited the proof, or recorded an edit of spec, please report this."
