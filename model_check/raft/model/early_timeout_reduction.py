"""Early timeouts: a reduction for pre-vote and check-quorum.

An election timeout may fire at any moment. A follower then forgets that it heard from a leader, and
a leader forgets who has responded. So the model makes servers forget both after every step: a
server that has heard nothing can do everything that it could have done before, and more.
``spec.properties.reduction_hints`` defines what is forgotten, and docs/internals/reductions.md
gives the argument.

The argument rests on ``hearing_only_hinders``, which every run checks for each step and for each
state that the server may have had before the timeout. All action properties are checked for these
pre-timeout states too. Such a state may be unreachable, so after a violation the search is repeated
without this reduction.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

from model_check.model import AnyStep, Property
from model_check.raft.model.servers import Servers
from spec._util.fast_replace import replace
from spec.events import Effects, Event, Send
from spec.messages import PreVoteResponse
from spec.properties.history_variables import facts
from spec.properties.reduction_hints import after_timeout, is_hindered, possible_before_timeout
from spec.state import Leader, Server

ServerStep = tuple[Server, Event, Server, Effects]
CACHE_SIZE = 1 << 11
"""The cache size in steps; at least the size of a batch of steps that is checked together."""


class PreTimeoutSteps:
    """Recovers the steps that the search skips by letting election timers expire at once.

    A step's *variants* are the same event in each state that the server may have had before its
    timeout.
    """

    def __init__(self, servers: Servers) -> None:
        """Use the rules of ``servers`` to repeat steps in the states before an election timeout."""
        self._servers = servers
        self._found: dict[tuple[int, ...], tuple[tuple[Any, ...], list[ServerStep]]] = {}
        self._batch: tuple[Sequence[Any], list[Any], list[tuple[int, int]]] = ((), [], [])

    def of(self, step: tuple[Any, ...]) -> list[ServerStep]:
        """Return the same event's steps from each state before the election timeout, cached."""
        identity = tuple(map(id, step))
        if identity not in self._found:
            if len(self._found) >= CACHE_SIZE:
                self._found.clear()
            self._found[identity] = step, self._find(step)  # holding ``step`` keeps its IDs valid
        return self._found[identity][1]

    def of_all(self, steps: Sequence[Any]) -> tuple[list[Any], list[tuple[int, int]]]:
        """Return each step followed by its variants before a timeout, and each step's slice.

        The result is cached, since all properties are checked on the same list of steps.
        """
        if self._batch[0] is not steps:
            all_steps, ends = list[Any](), [0]
            for step in steps:
                all_steps += step, *self.of(step)
                ends.append(len(all_steps))
            self._batch = steps, all_steps, [*pairwise(ends)]
        return self._batch[1:]

    def _find(self, step: tuple[Any, ...]) -> list[ServerStep]:
        match step:
            case (Server() as before, event, Server(), _):
                earlier = possible_before_timeout(before)
                return [(one, event, *self._servers.run(one, event)) for one in earlier]
            case _:
                return []


def with_pre_timeout_checks(servers: Servers, properties: list[Property]) -> list[Property]:
    """Also check action properties in the skipped states, those before an election timeout.

    Add ``hearing_only_hinders``, the assumption under which the search may skip them.
    """
    variants = PreTimeoutSteps(servers)
    hinders = Property(
        name="hearing_only_hinders",
        over=(AnyStep(),),
        predicate=_hearing_only_hinders(variants),
        title="Hearing from a leader only disables steps",
        sentence="A server that has heard from a leader ignores RequestVote, and neither grants "
        "nor counts pre-votes. A leader that has had responses does not step down. Nothing else "
        "changes.",
    )
    return [*(_extend_to_variants(variants, prop) for prop in properties), hinders]


def _combine(verdicts: list[bool | None]) -> bool | None:
    """Combine verdicts: false if any is false, else true if any is true, else ``None``."""
    return False if False in verdicts else True if True in verdicts else None


def _extend_to_variants(variants: PreTimeoutSteps, prop: Property) -> Property:
    if not isinstance(prop.over[0], AnyStep):
        return prop

    def apply(*step: Any) -> bool | None:
        return _combine([prop.predicate(*taken) for taken in (step, *variants.of(step))])

    def at_once(steps: Sequence[Any]) -> list[bool | None]:
        every, spans = variants.of_all(steps)
        found = prop.verdicts(every)
        return [found[a] if b - a == 1 else _combine(found[a:b]) for a, b in spans]

    vars(apply)["at_once"] = at_once
    return dataclasses.replace(prop, predicate=apply)


def _hearing_only_hinders(variants: PreTimeoutSteps) -> Callable[..., bool | None]:
    def apply(*step: Any) -> bool | None:
        verdicts = [_only_hinders(step, other) for other in variants.of(step)]
        return all(verdicts) if verdicts else None

    return apply


def _only_hinders(step: ServerStep, other: ServerStep) -> bool:
    """Return whether having heard from a leader leaves a step the same, or only suppresses it."""
    before, event, after, effects = step
    other_before, _, other_after, other_effects = other
    same = (
        _without_responses(after_timeout(other_after)) == _without_responses(after_timeout(after))
        and _relevant_sends(other_effects) == _relevant_sends(effects)
        and facts(other_before, other_after, other_effects) == facts(before, after, effects)
    )
    return same or (
        is_hindered(event)
        and after_timeout(other_after) == before
        and not _relevant_sends(other_effects)
    )


def _without_responses(server: Server) -> Server:
    """Clear a leader's record of who has responded, since responses may arrive again."""
    match server.role:
        case Leader() as leader:
            return replace(server, role=replace(leader, answered=None))
        case _:
            return server


def _relevant_sends(effects: Effects) -> list[Send]:
    """Return the sends, except rejected pre-votes, which every server ignores."""
    return [
        effect
        for effect in effects
        if isinstance(effect, Send)
        and not (isinstance(effect.message, PreVoteResponse) and not effect.message.vote_granted)
    ]
