"""The obligations for the lemmas of ``protocol.history``, by induction on the length of a run.

They assume the lemmas of the theory ``whole``, which hold in every reachable state.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import Any

import z3

from model_check.raft.proof.protocol.history import FURTHER, OVER_TIME
from model_check.raft.proof.protocol.lemmas import Lemma
from model_check.raft.proof.protocol.theory import WHOLE
from model_check.raft.proof.prover import (
    INITIALLY,
    Named,
    Obligation,
    constants_for,
    for_all,
    formula,
    symbolic_state,
)

NAME = "history"
OF_LOGS_AND_VOTES = (*WHOLE.layers[0], *FURTHER)
"""The lemmas about one state, other than those about configurations and reads."""


@cache
def another_state(s: Any, name: str) -> Any:
    """Return another symbolic state of the same run. It shares what no action changes."""
    successors = [action(s, *constants_for(action)).after for action in WHOLE.actions]
    changing = {
        field: z3.Function(f"{field} {name}", *map(f.domain, range(f.arity())), f.range())
        for field, f in vars(s).items()
        if any(getattr(after, field) is not f for after in successors)
    }
    return replace(s, **changing)


def obligations() -> Iterator[Obligation]:
    """Yield that each lemma holds before any action, and that each action preserves it."""
    now = symbolic_state(WHOLE)
    then = another_state(now, "then")
    of_now = _assumed(OF_LOGS_AND_VOTES, now)
    yield from _goals(FURTHER, now.initial(), INITIALLY, ())
    yield from _goals(OVER_TIME, (now, now), INITIALLY, of_now)
    of_then = [*_assumed(OF_LOGS_AND_VOTES, then), *_assumed(OVER_TIME, (then, now))]
    for action in WHOLE.actions:
        effect = action(now, *constants_for(action, "a_"))
        enabled = [*effect.guards.items(), *effect.consequences().items()]
        known = [*of_now, *((name, formula(holds)) for name, holds in enabled)]
        yield from _goals(FURTHER, effect.after, action.__name__, known)
        yield from _goals(OVER_TIME, (then, effect.after), action.__name__, [*known, *of_then])


def _assumed(lemmas: Iterable[Lemma], about: Any) -> list[Named]:
    return [(lemma.name, for_all(about, lemma)) for lemma in lemmas]


def _goals(
    lemmas: Iterable[Lemma], about: Any, action: str, known: Sequence[Named]
) -> Iterator[Obligation]:
    for lemma in lemmas:
        goal = formula(lemma.holds(about, *constants_for(lemma.holds, "the_")))
        yield Obligation(NAME, lemma.name, action, known, z3.Not(goal))
