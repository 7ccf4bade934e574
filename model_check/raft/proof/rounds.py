"""Prove the steps by which every run can be sorted by round (docs/internals/reductions.md).

The proof assumes only the side conditions that ``soundness.rounds`` verifies, and that a message
and its representative have the same effect. An input is a message, or an action.
"""

from __future__ import annotations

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


def obligations() -> Iterator[Obligation]:
    """Yield an obligation for each of the ``STATEMENTS`` about the order of rounds."""
    for name, (premises, conclusion) in STATEMENTS.items():
        hypotheses = [*SIDE_CONDITIONS, *(("premise", premise) for premise in premises)]
        yield Obligation("reductions", name, "(any protocol)", hypotheses, z3.Not(conclusion))
