"""Prove the steps by which every run can be sorted by round, and stored with frozen forms.

The proof assumes only the side conditions that ``soundness`` verifies, and that a message
and its representative have the same effect. An input is a message, or an action.
docs/internals/reductions.md has the theorems.
"""

from collections.abc import Iterator
from typing import Any

import z3

from model_check.raft.proof.prover import Obligation
from model_check.raft.proof.reductions import Message, State, always, emits, rep, same_effect, step

round_of = z3.Function("round_of_state", State, z3.IntSort())
round_in = z3.Function("round_of_message", Message, z3.IntSort())
acts_on = z3.Function("acts_on", State, Message, z3.BoolSort())
"""Whether the input is a message, and its delivery has an effect."""
expired = z3.Function("expired_form", Message, Message)

s, t = z3.Consts("s t", State)
m, n = z3.Consts("m n", Message)
highest = z3.Int("highest")
"""The highest round of any process."""


def higher_round(state: Any, message: Any) -> Any:
    """Return the higher of the rounds of a state and a message."""
    own, other = round_of(state), round_in(message)
    return z3.If(own > other, own, other)


reached = round_of(step(s, m))
rises = reached >= round_of(s)
sends_no_lower = z3.Implies(emits(s, m, n), round_in(n) >= reached)
adopts = z3.Implies(acts_on(s, m), reached == higher_round(s, m))
merged = higher_round(s, rep(s, m)) == higher_round(s, m)
expires = z3.Implies(round_of(s) > round_in(m), rep(s, expired(m)) == rep(s, m))
SIDE_CONDITIONS = [
    ("1, states", always([s, m], rises, step(s, m))),
    ("1, messages", always([s, m, n], sends_no_lower, emits(s, m, n))),
    ("2", always([s, m], adopts, acts_on(s, m))),
    ("3", always([s, m], merged, rep(s, m))),
    ("4, representative", always([s, m], expires, round_of(s), expired(m))),
    ("4, round", always([m], round_in(expired(m)) <= round_in(m), expired(m))),
    ("representatives", always([s, m], same_effect(s, m, rep(s, m)), rep(s, m))),
]

is_lower = round_of(step(t, n)) < reached
"""The step of ``t`` on ``n`` has a lower round than that of ``s`` on ``m``, which it follows."""
STATEMENTS: dict[str, tuple[list[Any], Any]] = {
    "a_lower_step_is_of_another_process": ([is_lower], t != step(s, m)),
    "a_lower_step_needs_no_message_of_a_higher": (
        [is_lower, acts_on(t, n)],
        z3.Not(emits(s, m, n)),
    ),
    "old_messages_let_nobody_catch_up": (
        [round_of(s) < highest, round_in(m) < highest, acts_on(s, m)],
        reached < highest,
    ),
    "what_lets_a_process_catch_up_has_not_expired": (
        [round_of(t) <= round_of(s), round_of(s) < highest, acts_on(s, m), reached >= highest],
        round_in(rep(t, m)) >= highest,
    ),
    "an_expired_form_stays_old": ([round_in(m) < highest], round_in(expired(m)) < highest),
    "an_expired_form_has_the_effect_of_its_message": (
        [round_in(m) < highest, highest <= round_of(s)],
        same_effect(s, m, expired(m)),
    ),
}


# --- Frozen forms ---------------------------------------------------------------------------------

frozen = z3.Function("frozen_form", State, State)
is_action = z3.Function("is_action", Message, z3.BoolSort())
is_later = z3.Or(is_action(m), round_in(m) > round_of(s))
"""The inputs that a frozen form gets, and for which its steps are compared."""
either_rises = z3.Or(reached > round_of(s), round_of(step(frozen(s), m)) > round_of(s))
steps_alike = z3.And(
    step(frozen(s), m) == step(s, m),
    z3.ForAll([n], emits(frozen(s), m, n) == emits(s, m, n)),
)
thaws = z3.Implies(z3.And(is_later, either_rises), steps_alike)
keeps_alike = z3.Implies(round_in(m) > round_of(s), rep(frozen(s), m) == rep(s, m))
changes_by_input = z3.Implies(step(s, m) != s, z3.Or(is_action(m), acts_on(s, m)))
either_step = [z3.MultiPattern(step(s, m), frozen(s)), step(frozen(s), m)]
"""A proof may begin with the step of the state, or with that of its form."""
FROZEN_CONDITIONS = [
    ("5, round", always([s], round_of(frozen(s)) == round_of(s), frozen(s))),
    ("5, final", always([s], frozen(frozen(s)) == frozen(s), frozen(s))),
    ("6", z3.ForAll([s, m], thaws, patterns=either_step)),
    ("7", always([s, m], keeps_alike, rep(frozen(s), m))),
    ("inputs", always([s, m], changes_by_input, step(s, m))),
]

is_behind = round_of(s) < highest
is_stored = z3.Or(t == s, t == frozen(s))
"""The search has stored ``t`` for a process that is in the state ``s``."""
alike = z3.And(step(t, m) == step(s, m), emits(t, m, n) == emits(s, m, n))
FROZEN_STATEMENTS: dict[str, tuple[list[Any], Any]] = {
    "freezing_keeps_who_is_behind": ([is_stored], round_of(t) == round_of(s)),
    "freezing_again_changes_nothing": ([is_stored], frozen(t) == frozen(s)),
    "a_frozen_form_catches_up_like_its_state": ([is_stored, is_behind, reached >= highest], alike),
    "a_state_catches_up_like_its_frozen_form": (
        [is_stored, is_behind, round_of(step(t, m)) >= highest],
        alike,
    ),
    "what_a_frozen_form_keeps_has_the_effect_on_its_state": (
        [is_stored, is_behind, round_in(m) >= highest],
        same_effect(s, m, rep(t, m)),
    ),
}


def obligations() -> Iterator[Obligation]:
    """Yield an obligation for each statement about the order of rounds and about frozen forms."""
    for statements, conditions in (
        (STATEMENTS, SIDE_CONDITIONS),
        (FROZEN_STATEMENTS, SIDE_CONDITIONS + FROZEN_CONDITIONS),
    ):
        for name, (premises, conclusion) in statements.items():
            hypotheses = [*conditions, *(("premise", premise) for premise in premises)]
            yield Obligation("reductions", name, "(any protocol)", hypotheses, z3.Not(conclusion))
