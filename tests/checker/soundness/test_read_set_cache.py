"""Read-set memoisation returns the same result as evaluating each state."""

from __future__ import annotations

import copy
import dataclasses
import itertools
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import pytest

from model_check.checker import check
from model_check.model import Model, Outcome
from model_check.soundness.read_set_cache import ReadSetCache
from spec._util.fast_replace import replace


@dataclass(frozen=True, slots=True)
class Lamp:
    """A slotted record, so reads of its fields can be tracked."""

    colour: str
    watts: int
    is_broken: bool = False


STOPS_EARLY = sys.version_info >= (3, 13)
"""Whether dataclass equality stops reading at the first field that differs."""
LAMPS = [
    Lamp(*values) for values in itertools.product(("red", "green"), (0, 40, 60), (False, True))
]


def answers(records: list[Any], question: Callable[[Any], object]) -> tuple[list[object], int]:
    """Return the cache's result for each record, and the number of evaluations."""
    asked = []

    def ask(number: int) -> object:
        asked.append(number)
        return question(records[number])

    with ReadSetCache(range(len(records)), records) as cache:
        found = cache.answers(np.arange(len(records)), ask)
    return found, len(asked)


def shines(lamp: Lamp) -> str:
    match lamp:
        case Lamp(watts=0) | Lamp(is_broken=True):
            return "dark"
        case _:
            return lamp.colour


@pytest.mark.parametrize(
    ("question", "asked"),
    [
        (lambda lamp: "constant", 1),
        (lambda lamp: lamp.watts, 3),
        (lambda lamp: lamp.watts > 0 and lamp.colour, 1 + 2 * 2),
        (shines, 1 + 2 + 2 * 2),
        (lambda lamp: lamp == LAMPS[5], 7 if STOPS_EARLY else 12),
        (lambda lamp: hash(lamp) == hash(LAMPS[5]), 12),
        (repr, 12),
        (lambda lamp: copy.copy(lamp).watts, 12),
        (lambda lamp: replace(lamp, watts=1).colour, 12),
        (lambda lamp: dataclasses.replace(lamp, watts=1).colour, 2 * 2),
        (lambda lamp: Lamp("red", lamp.watts) == LAMPS[4], 8 if STOPS_EARLY else 12),
    ],
)
def test_states_share_a_result_if_they_agree_on_the_read_set(
    question: Callable[[Lamp], object], asked: int
) -> None:
    assert answers(LAMPS, question) == ([question(lamp) for lamp in LAMPS], asked)


def test_a_cache_hit_counts_as_reading_its_read_set() -> None:
    with ReadSetCache(range(len(LAMPS)), LAMPS) as cache:

        def is_red(number: int) -> bool:
            return LAMPS[number].colour == "red"

        everywhere = np.arange(len(LAMPS))
        for _ in range(2):
            found = cache.answers(everywhere, lambda number: cache.once(is_red, number))
            assert found == [lamp.colour == "red" for lamp in LAMPS]


def test_instrumented_classes_are_restored() -> None:
    before = dict(vars(Lamp))
    with pytest.raises(ZeroDivisionError):
        answers(LAMPS, lambda lamp: 1 // lamp.watts)
    assert dict(vars(Lamp)) == before


@dataclass(frozen=True)
class WithoutSlots:
    """A record whose ``__dict__`` can be read without tracking."""

    size: int


@dataclass(frozen=True, slots=True)
class WithList:
    """A record with an unhashable field."""

    size: int
    notes: list[str] = field(default_factory=list, compare=False)


@pytest.mark.parametrize(
    "records",
    [
        [(1, 2), (1, 3)],
        [WithoutSlots(1), WithoutSlots(2)],
        [WithList(1), WithList(2)],
        [LAMPS[0], WithoutSlots(1)],
    ],
)
def test_states_whose_reads_cannot_be_tracked_are_not_cached(records: list[Any]) -> None:
    assert answers(records, type) == ([*map(type, records)], len(records))


class Bell(Model[Lamp, str, str, str]):
    """Two lamps that declare all messages obsolete; if faulty, a broken 60 W lamp reacts to one."""

    processes = (1, 2)

    def initial_states(self) -> list[tuple[Lamp, ...]]:
        return [(LAMPS[0], LAMPS[0])]

    def actions(self, process: int, state: Lamp) -> list[str]:
        return ["ring", "turn", "break"]

    def act(self, process: int, state: Lamp, action: str) -> Outcome[Lamp, str, str]:
        match action:
            case "ring":
                return Outcome(state=state, sends=((3 - process, "ring"),))
            case "turn":
                return Outcome(state=replace(state, watts={0: 40, 40: 60}.get(state.watts, 0)))
            case _:
                return Outcome(state=replace(state, is_broken=True))

    def deliver(
        self, process: int, state: Lamp, source: int, message: str
    ) -> Outcome[Lamp, str, str]:
        if self.is_faulty and state.is_broken and state.watts == 60:
            return Outcome(state=replace(state, colour="green"))
        return Outcome(state=state)

    def is_obsolete(self, process: int, state: Lamp, source: int, message: str) -> bool:
        return True

    def __init__(self, *, is_faulty: bool) -> None:
        self.is_faulty = is_faulty


def test_a_hint_that_is_false_for_one_state_is_refuted() -> None:
    assert not check(Bell(is_faulty=False)).refuted
    (refuted,) = check(Bell(is_faulty=True)).refuted
    assert refuted.failure.claim == "an obsolete message has no effect"
    assert "watts=60, is_broken=True" in refuted.text
