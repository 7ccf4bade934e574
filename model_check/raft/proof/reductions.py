"""Prove that dropping and merging messages is sound in general (docs/internals/reductions.md).

The proof assumes only the side conditions, which every reduced run checks. One process is in state
s. ``sent`` holds for the messages ever sent to it, and ``kept`` for those that the reduced system
still has. A message is *spent* if it shares its representative with an obsolete one. This is weaker
than being obsolete, because a representative may become obsolete, and be dropped, before the
messages that it represents.
"""

from collections.abc import Iterator
from typing import Any

import z3

from model_check.raft.proof.prover import Obligation

State, Message = z3.DeclareSort("State"), z3.DeclareSort("Message")
step = z3.Function("step", State, Message, State)
emits = z3.Function("emits", State, Message, Message, z3.BoolSort())
"""Whether a delivery sends or records the given output."""
follows = z3.Function("can_follow", State, State, z3.BoolSort())
"""Whether some step leads from the first state to the second."""
obsolete = z3.Function("obsolete", State, Message, z3.BoolSort())
rep = z3.Function("rep", State, Message, Message)
sent = z3.Function("sent", Message, z3.BoolSort())
kept = z3.Function("kept", Message, z3.BoolSort())

s, after = z3.Consts("s after", State)
m, n, x, out = z3.Consts("m n x out", Message)


def spent(state: Any, message: Any) -> Any:
    """Return whether the checker merges the message with an obsolete one, which it may drop.

    Messages are merged if they have the same representative.
    """
    other = z3.FreshConst(Message, "other")
    same = rep(state, other) == rep(state, message)
    body = z3.And(obsolete(state, other), same)
    return z3.Exists([other], body, patterns=[obsolete(state, other), rep(state, other)])


def kept_after(message: Any) -> Any:
    """Return whether the message is kept when the channel is pruned for state ``after``."""
    old = z3.FreshConst(Message, "old")
    body = z3.And(kept(old), z3.Not(obsolete(after, old)), rep(after, old) == message)
    return z3.Exists([old], body, patterns=[kept(old)])


def same_effect(state: Any, a: Any, b: Any) -> Any:
    """Return whether delivering either message has the same effect."""
    both = z3.ForAll(
        [out],
        emits(state, a, out) == emits(state, b, out),
        patterns=[emits(state, a, out), emits(state, b, out)],
    )
    return z3.And(step(state, a) == step(state, b), both)


def no_effect(state: Any, a: Any) -> Any:
    """Return whether delivering the message changes, sends and records nothing."""
    return z3.And(step(state, a) == state, z3.ForAll([out], z3.Not(emits(state, a, out))))


def always(variables: list[Any], body: Any, *trigger: Any) -> Any:
    """Quantify ``body`` universally over the variables, with the given trigger."""
    return z3.ForAll(variables, body, patterns=[z3.MultiPattern(*trigger)])


merged = z3.And(same_effect(s, m, rep(s, m)), rep(s, rep(s, m)) == rep(s, m))
both_obsolete = z3.And(obsolete(after, m), obsolete(after, rep(s, m)))
same = z3.Or(rep(after, m) == rep(after, rep(s, m)), both_obsolete)
stays_merged = z3.Implies(follows(s, after), same)
stays_obsolete = z3.Implies(z3.And(follows(s, after), obsolete(s, m)), obsolete(after, m))
SIDE_CONDITIONS = [
    ("1", always([s, m], z3.Implies(obsolete(s, m), no_effect(s, m)), obsolete(s, m))),
    ("2", always([s, m], merged, rep(s, m))),
    ("3, obsolete", always([s, after, m], stays_obsolete, follows(s, after), obsolete(s, m))),
    ("3, merged", always([s, after, m], stays_merged, follows(s, after), rep(s, m))),
]
DOMINATED = always([m], z3.Implies(sent(m), z3.Or(spent(s, m), kept(rep(s, m)))), sent(m))
was_sent = z3.Exists([m], z3.And(sent(m), rep(s, m) == n), patterns=[sent(m)])
BACKED = always([n], z3.Implies(kept(n), was_sent), kept(n))
"""Every kept message represents one that was actually sent."""

STATEMENTS: dict[str, tuple[list[Any], Any]] = {
    "spent_messages_do_nothing": ([spent(s, x)], no_effect(s, x)),
    "spent_messages_stay_spent": ([spent(s, x), follows(s, after)], spent(after, x)),
    "every_delivery_is_matched": (
        [DOMINATED, sent(x)],
        z3.Or(no_effect(s, x), z3.And(kept(rep(s, x)), same_effect(s, x, rep(s, x)))),
    ),
    "domination_survives_a_step": (
        [DOMINATED, follows(s, after), sent(x)],
        z3.Or(spent(after, x), kept_after(rep(after, x))),
    ),
    "what_is_kept_was_sent": (
        [BACKED, follows(s, after), kept_after(x)],
        z3.Exists([m], z3.And(sent(m), rep(after, m) == x), patterns=[sent(m)]),
    ),
}


def obligations() -> Iterator[Obligation]:
    """Yield an obligation for each of the ``STATEMENTS`` about dropping and merging messages."""
    for name, (premises, conclusion) in STATEMENTS.items():
        hypotheses = [*SIDE_CONDITIONS, *(("premise", premise) for premise in premises)]
        yield Obligation("reductions", name, "(any protocol)", hypotheses, z3.Not(conclusion))
