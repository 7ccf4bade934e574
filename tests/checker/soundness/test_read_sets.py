"""Evaluating one pair of arguments for each case gives the results of evaluating every pair."""

import copy
import dataclasses
import functools
import itertools
from dataclasses import dataclass, field

import pytest
from hypothesis import given
from hypothesis import strategies as st

from model_check import AnyStep, Model, Outcome, Property, check
from model_check.soundness.read_sets import LEFT, RIGHT, Pairs, ReadSets
from spec._util.fast_replace import replace


@dataclass(frozen=True, slots=True)
class Lamp:
    """A record, so reads of its fields can be recorded."""

    colour: str
    watts: int
    is_broken: bool = False


@dataclass(frozen=True, slots=True)
class Dimmable(Lamp):
    """A record with inherited slots."""

    level: int = 0


@dataclass(frozen=True, slots=True)
class Room:
    """A record of records."""

    ceiling: Lamp
    desk: Lamp | None


LAMPS = [Lamp(*each) for each in itertools.product(("red", "green"), (0, 40, 60), (False, True))]
SOME = [*LAMPS[3:6], Dimmable("red", 40, level=1), Dimmable("red", 40, level=2)]
ROOMS = [Room(*each) for each in itertools.product(SOME, [None, *SOME])]


def by_cases(function, lefts, rights=(None,), **more):
    """Return the result that ``cases`` gives each pair, and the number of evaluations."""
    found, count = {}, 0
    with ReadSets(is_recording=True) as read_sets:
        left = read_sets.group(LEFT, range(len(lefts)), lefts, **more)
        right = read_sets.group(RIGHT, range(len(rights)), rights)
        cases = read_sets.cases(lambda a, b: function(a.value, b.value), Pairs([(left, right)]))
        for case, result in cases:
            count += 1
            for one, other in case.products:
                for pair in itertools.product(one.numbers, other.numbers):
                    assert pair not in found
                    found[pair] = result
    return [found[pair] for pair in sorted(found)], count


def shines(lamp):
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
        (lambda lamp: hash(lamp) == hash(LAMPS[5]), 12),
        (repr, 12),
        (lambda lamp: copy.copy(lamp).watts, 12),
        (lambda lamp: replace(lamp, watts=1).colour, 12),
        (lambda lamp: dataclasses.replace(lamp, watts=1).colour, 2 * 2),
    ],
)
def test_arguments_share_a_result_if_they_agree_in_what_is_read(question, asked):
    assert by_cases(lambda lamp, _: question(lamp), LAMPS) == ([*map(question, LAMPS)], asked)


QUESTIONS = [
    lambda room, _: room.desk is None,
    lambda room, _: type(room.ceiling),
    lambda room, _: room.ceiling.watts,
    lambda room, _: getattr(room.desk, "level", None),
    lambda room, _: room.ceiling == room.desk,
    lambda room, _: (room.ceiling,) == (room.desk,),
    lambda room, _: room in ROOMS[:1],
    lambda room, _: room.ceiling in LAMPS[3:4],
    lambda room, _: functools.cache(repr)(room.desk),
    lambda room, lamp: room.desk == lamp,
    lambda room, lamp: shines(room.ceiling) == lamp.colour,
    lambda _, lamp: lamp == LAMPS[0],
    lambda _, lamp: lamp.is_broken,
]


@given(st.lists(st.sampled_from(QUESTIONS), max_size=4), st.permutations(ROOMS))
def test_any_sequence_of_questions_has_the_result_of_a_direct_call(questions, rooms):
    def function(room, lamp):
        return next(filter(None, (question(room, lamp) for question in questions)), None)

    expected = [*itertools.starmap(function, itertools.product(rooms, LAMPS))]
    assert by_cases(function, rooms, LAMPS)[0] == expected


def test_a_constant_does_not_stand_for_other_values():
    found, _ = by_cases(lambda lamp, _: lamp in LAMPS[:1], LAMPS)
    assert found == [True] + [False] * 11


def test_a_derived_value_that_is_looked_up_counts_as_a_part_of_its_argument():
    spares = {}

    def derive(lamps):
        spares.update({id(lamp): Lamp("red", lamp.watts // 50) for lamp in lamps})
        return [[spares[id(lamp)]] for lamp in lamps]

    found = by_cases(lambda lamp, _: spares[id(lamp)].watts, LAMPS, derive=derive)
    assert found == ([lamp.watts // 50 for lamp in LAMPS], 2)


def test_instrumented_classes_are_restored():
    before = dict(vars(Lamp)), dict(vars(Dimmable))
    with pytest.raises(ZeroDivisionError):
        by_cases(lambda lamp, _: 1 // 0, SOME)
    assert (dict(vars(Lamp)), dict(vars(Dimmable))) == before


@dataclass(frozen=True)
class WithoutSlots:
    """Its ``__dict__`` can be read without a record."""

    size: int


@dataclass(frozen=True, slots=True)
class WithList:
    """It has an unhashable field."""

    size: int
    notes: list[str] = field(default_factory=list, compare=False)


@dataclass(frozen=True, slots=True)
class WithPartialHash:
    """A cache would recognise it without reading its size."""

    size: int = field(hash=False)


@pytest.mark.parametrize("kind", [lambda size: (size,), WithoutSlots, WithList, WithPartialHash])
def test_a_value_whose_reads_cannot_be_recorded_stands_for_no_other(kind):
    assert by_cases(lambda *_: None, [kind(1), kind(2)]) == ([None, None], 2)


class Bell(Model):
    """Two lamps that call all messages obsolete; ``is_odd`` tells a lamp that should not."""

    processes = (1, 2)

    def __init__(self, is_odd, *, reacts=False, compares_by_content=True):
        self.is_odd, self.reacts, self.compares_by_content = is_odd, reacts, compares_by_content

    def initial_states(self):
        return [(LAMPS[0], LAMPS[0])]

    def actions(self, process, state):
        return ["ring", *range(len(LAMPS))]

    def act(self, process, state, action):
        if action == "ring":
            return Outcome(state=state, sends=((3 - process, "ring"),))
        return Outcome(state=LAMPS[action])

    def deliver(self, process, state, source, message):
        moves = self.reacts and self.is_odd(state)
        return Outcome(state=LAMPS[0] if moves else state, step=(state,))

    def is_obsolete(self, process, state, source, message):
        return True

    def properties(self):
        predicate = (lambda _: True) if self.reacts else (lambda lamp: not self.is_odd(lamp))
        return [Property(name="quiet", over=(AnyStep(),), predicate=predicate)]


@pytest.mark.parametrize("reacts", [False, True], ids=["a property", "an effect"])
@pytest.mark.parametrize("odd", LAMPS[1:], ids=str)
def test_a_hint_that_is_false_for_one_state_is_refuted(odd, reacts):
    assert not check(Bell(lambda _: False, reacts=reacts)).refuted
    for model in (
        Bell(lambda lamp: lamp in (odd,), reacts=reacts),
        Bell(lambda lamp: lamp is odd, reacts=reacts, compares_by_content=False),
    ):
        result = check(model)
        assert [one.failure.claim for one in result.refuted] == [
            "an obsolete message has no effect"
        ]
        assert result.result == ("exhausted" if reacts else "violated")
