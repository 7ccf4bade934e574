"""Channels with guarantees, such as FIFO order: the search explores exactly their behaviours."""

from __future__ import annotations

import dataclasses
import itertools
import re
from dataclasses import dataclass, replace
from importlib import import_module

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from examples.alternating_bit import AlternatingBit, Reordered
from examples.lock_server import Fenced, Unfenced
from examples.mutual_exclusion import MutualExclusion
from examples.paxos import Paxos
from examples.peterson import Exchanged, Peterson
from examples.primary_backup import Patient, PrimaryBackup
from examples.ring_election import Ring
from examples.two_phase_commit import TwoPhaseCommit
from model_check import (
    AnyState,
    Channel,
    Goal,
    Limits,
    Model,
    ModelError,
    Outcome,
    Property,
    Sent,
    check,
)
from model_check.channels.network import ChannelState
from model_check.core.values import Numbering
from model_check.runs.stepper import Path
from model_check.soundness.purity import reject_mutated_values
from tests.support.checker import UNREDUCED, main, simulate
from tests.support.doc_runner import ROOT

FIFO = Channel(in_order=True, loses=False, repeats=False)


def queues(model, holds=None):
    """All states if every line is a reliable queue, and what follows each: a search of its own.

    A line that ``holds`` a number of messages loses and repeats them.
    """
    seen, stack = {}, [(tuple(s), frozenset()) for s in model.initial_states()]
    while stack:
        node = stack.pop()
        if node in seen:
            continue
        following = seen[node] = []
        states, lines = node[0], dict(node[1])
        steps = []
        for (source, target), line in lines.items():
            state = states[model.processes.index(target)]
            received = target, model.deliver(target, state, source, line[0])
            steps.append((*received, {**lines, (source, target): line[1:]}))
            if holds:
                steps.append((*received, lines))
                for i in range(len(line)):
                    rest = {**lines, (source, target): line[:i] + line[i + 1 :]}
                    steps.append((target, Outcome(state=state), rest))
        for process, state in zip(model.processes, states, strict=True):
            acts = (model.act(process, state, action) for action in model.actions(process, state))
            steps += [(process, outcome, lines) for outcome in acts]
        for process, outcome, left in steps:
            i, after = model.processes.index(process), dict(left)
            for target, message in outcome.sends:
                line = after.get((process, target), ())
                after[process, target] = line if len(line) == holds else (*line, message)
            full = frozenset((way, line) for way, line in after.items() if line)
            following.append(((*states[:i], outcome.state, *states[i + 1 :]), full))
        stack += following
    return seen


@pytest.mark.parametrize(
    ("model", "holds"),
    [
        (Ring(), None),
        (Ring((1, 2, 3, 4, 5)), None),
        (MutualExclusion(), None),
        (AlternatingBit(), 2),
        (Peterson(), None),
    ],
    ids=["ring of 4", "ring of 5", "mutual exclusion", "alternating bit", "threads"],
)
def test_state_count_matches_the_reference_search(model, holds):
    found = check(model)
    assert (found.result, found.states) == ("exhausted", len(queues(model, holds)))


def steps_until(graph, node, is_there):
    """How many steps lead from a state to one that is there; ``None`` if it is never reached."""
    met, level = {node}, [node]
    for steps in itertools.count():
        if any(map(is_there, level)):
            return steps
        level = {after for before in level for after in graph[before]} - met
        met |= level
        if not level:
            return None


@pytest.mark.parametrize("answers", [True, False])
def test_goals_stay_possible_where_another_search_finds_a_way(answers):
    class Users(MutualExclusion):
        def actions(self, process, state):
            return super().actions(process, state) if answers or process == 0 else []

        def deliver(self, process, *step):
            outcome = super().deliver(process, *step)
            return outcome if answers or process == 0 else replace(outcome, sends=())

        def goals(self):
            def asked(states):
                return states[0].phase == "waiting" or None

            return [Goal(name="first_uses_it", asked=asked, reached=in_use)]

    def in_use(states):
        return states[0].phase == "using" or None

    found, graph = check(Users()), queues(Users())
    waiting = [node for node in graph if node[0][0].phase == "waiting"]
    lengths = {steps_until(graph, node, lambda node: in_use(node[0])) for node in waiting}
    (goal,) = found.goals
    assert (goal.applicable, goal.holds) == (len(waiting), answers)
    assert (None in lengths) != answers
    there = lengths - {None} or {0}
    assert (goal.shortest, goal.longest) == (min(there), max(there))
    assert found.exit_code == (0 if answers else 14)
    assert answers or found.trace.final[0].phase == "waiting"


ROWS = re.findall(
    r"^\| `(\w+)\.py:(\w+)` \| ([\d,]+) \|", (ROOT / "docs/modelling.md").read_text(), re.MULTILINE
)


@pytest.mark.parametrize(("file", "name", "states"), ROWS)
def test_documented_state_counts_are_correct(file, name, states):
    model = getattr(import_module(f"examples.{file}"), name)()
    assert check(model, reductions=UNREDUCED).states == int(states.replace(",", ""))
    assert len((ROOT / "examples" / f"{file}.py").read_text().splitlines()) <= 80


@pytest.mark.parametrize("model", [TwoPhaseCommit, Fenced, Patient])
def test_compiled_search_agrees_on_a_channel_without_guarantees(model):
    class Defined(model):
        def channel(self, source, target):
            return Channel()

    found, compiled = check(Defined()), check(model(), reductions=UNREDUCED)
    assert (found.result, found.states) == (compiled.result, compiled.states)
    assert found.depth == compiled.depth


@pytest.mark.parametrize(
    ("model", "result", "prop"),
    [
        (Paxos, "exhausted", None),
        (AlternatingBit, "exhausted", None),
        (Reordered, "violated", "each_once_in_order"),
        (Ring, "exhausted", None),
        (MutualExclusion, "exhausted", None),
        (Fenced, "exhausted", None),
        (Unfenced, "violated", "no_old_write"),
        (PrimaryBackup, "violated", "nothing_lost"),
        (Patient, "exhausted", None),
        (Peterson, "exhausted", None),
        (Exchanged, "violated", "one_inside"),
    ],
)
def test_examples_give_their_documented_verdicts(model, result, prop):
    found = check(model())
    assert (found.result, found.warning) == (result, "")
    assert prop == (found.trace and found.trace.violation.property.name)


@pytest.mark.parametrize(
    ("channel", "prop"),
    [
        (Channel(loses=False, repeats=False), "one"),
        (Channel(in_order=True, repeats=False), "no_deadlock"),
    ],
    ids=["reordered", "lost"],
)
def test_mutual_exclusion_needs_its_channel_guarantees(channel, prop):
    class Worse(MutualExclusion):
        def channel(self, source, target):
            return channel

        def may_end(self, states):
            return {state.phase for state in states} == {"done"}

    assert check(Worse()).trace.violation.property.name == prop


class Talk(Model):
    """One process sends 1, 2, 3 at once; the other one notes what arrives."""

    processes = (1, 2)

    def __init__(self, channel, sends=(1, 2, 3), end=None):
        self.way, self.sends, self.end = channel, sends, end

    def channel(self, source, target):
        return self.way

    def initial_states(self):
        return [((), ())]

    def actions(self, process, state):
        return ["send"] if process == 1 and not state else []

    def act(self, process, state, action):
        return Outcome(state=("sent",), sends=tuple((2, message) for message in self.sends))

    def deliver(self, process, state, source, message):
        return Outcome(state=(*state, message) if len(state) < 3 else state)

    def properties(self):
        return [Property(name="any", over=(AnyState(),), predicate=lambda state: True)]

    def may_end(self, states):
        return self.end is None or states[1] == self.end


class InTurn(Talk):
    """The same, but it sends one after the other."""

    def actions(self, process, state):
        return ["send"] if process == 1 and len(state) < 3 else []

    def act(self, process, state, action):
        return Outcome(state=(*state, "sent"), sends=((2, len(state) + 1),))


def arrivals(channel, talk=Talk, **more):
    """All that the second process may have got, in the end or on the way."""
    seen = set()

    class Watched(talk):
        def properties(self):
            note = lambda state: seen.add(state) or True  # noqa: E731
            return [Property(name="seen", over=(AnyState(),), predicate=note)]

    assert check(Watched(channel, **more)).result == "exhausted"
    return {state for state in seen if "sent" not in state}


def by_hand(model):
    """A shortest run to every state, chosen step by step."""
    paths, met = [Path(model)], set()
    while paths:
        here = paths.pop(0)
        state = tuple(here.states), tuple(here.network.arriving())
        if state in met:
            continue
        met.add(state)
        yield here
        for choice in here.choices():
            after = here.copy()
            after.take(choice.step)
            paths.append(after)


def of_length(most, choose):
    return {found for size in range(most + 1) for found in choose((1, 2, 3), size)}


@pytest.mark.parametrize(
    ("channel", "expected"),
    [
        (FIFO, {(), (1,), (1, 2), (1, 2, 3)}),
        (Channel(in_order=True, repeats=False), of_length(3, itertools.combinations)),
        (Channel(in_order=True), of_length(3, itertools.combinations_with_replacement)),
        (Channel(loses=False, repeats=False), of_length(3, itertools.permutations)),
        (Channel(repeats=False), of_length(3, itertools.permutations)),
        (Channel(), {f for n in range(4) for f in itertools.product((1, 2, 3), repeat=n)}),
        (Channel(capacity=2), {f for n in range(4) for f in itertools.product((1, 2), repeat=n)}),
        (Channel(in_order=True, repeats=False, capacity=2), {(), (1,), (2,), (1, 2)}),
    ],
    ids=lambda value: str(value) if isinstance(value, Channel) else None,  # sets have no order
)
def test_deliveries_respect_the_channel_guarantees(channel, expected):
    assert arrivals(channel) == expected
    assert {path.states[1] for path in by_hand(Talk(channel))} == expected


@pytest.mark.parametrize("end", [(), (1, 2), (1, 2, 3), "never"], ids=str)
@pytest.mark.parametrize("promises", [*itertools.product((True, False), repeat=3)], ids=str)
def test_a_manual_run_deadlocks_where_the_search_does(end, promises):
    in_order, loses, repeats = promises
    model = Talk(Channel(in_order=in_order, loses=loses, repeats=repeats), end=end)
    found = check(model)
    ended = [path for path in by_hand(model) if "no_deadlock" in path.violations]
    assert bool(ended) == (found.exit_code == 12)
    assert not ended or ended[0].trace().length == found.trace.length
    walks = simulate(model, runs=50, depth=20, seed=1)
    assert bool(walks.trace) == bool(ended)


def test_a_message_that_leaves_a_channel_frees_capacity():
    """Whether it was lost, or arrived as often as it does."""
    for channel, expected in {
        Channel(capacity=1): of_length(3, itertools.combinations_with_replacement),
        Channel(capacity=1, repeats=False): of_length(3, itertools.combinations),
        Channel(capacity=1, repeats=False, loses=False): {(), (1,), (1, 2), (1, 2, 3)},
    }.items():
        assert arrivals(channel, InTurn) == expected
        assert {path.states[1] for path in by_hand(InTurn(channel))} == expected


def test_a_full_channel_loses_or_lets_the_sender_wait():
    assert arrivals(Channel(in_order=True, repeats=False, capacity=1)) == {(), (1,)}
    waits = Channel(in_order=True, loses=False, repeats=False, capacity=2)
    assert arrivals(waits) == {()}
    assert Path(Talk(waits)).choices() == []
    assert arrivals(waits, sends=(1, 2)) == {(), (1,), (1, 2)}


def test_a_deadlock_is_a_violation(capsys):
    assert check(Talk(FIFO, end=(1, 2, 3))).exit_code == 0
    found = check(Talk(Channel(in_order=True, repeats=False), end=(1, 2, 3)))
    assert (found.exit_code, found.trace.violation.property.name) == (12, "no_deadlock")
    assert found.trace.final == (("sent",), ())  # everything was lost


def test_a_nonterminating_model_is_not_reported_as_vacuous():
    class Endless(Talk):
        def actions(self, process, state):
            return ["on"] if process == 1 else []

        def act(self, process, state, action):
            return Outcome(state=not state)

    *_, deadlock = check(Endless(FIFO, end="never")).properties
    assert (deadlock.property.name, deadlock.non_vacuous) == ("no_deadlock", 3)


CALLS = itertools.count()


class Incomparable:
    """It has a field, and is equal to itself only."""

    def __init__(self):
        self.sent = 0


@dataclass(unsafe_hash=True)
class Counter:
    """It changes in place."""

    sent: int = 0

    def count(self):
        self.sent += 1
        return self


@pytest.mark.parametrize(
    ("complaint", "initial", "step"),
    [
        ("is not hashable", [], lambda state: state),
        ("compared by content", Incomparable(), lambda state: state),
        ("changed a state, message or fact in place", Counter(), Counter.count),
        ("not a pure function", 0, lambda _: next(CALLS)),
    ],
)
def test_model_errors_are_reported_as_on_the_default_network(complaint, initial, step):
    class Wrong(Talk):
        def initial_states(self):
            return [(initial, initial)]

        def actions(self, process, state):
            return ["count"]

        def act(self, process, state, action):
            return Outcome(state=step(state))

    with pytest.raises(ModelError, match=complaint):
        check(Wrong(FIFO))


def test_in_place_mutation_is_detected_in_nested_tuples():
    values, counter = Numbering(), Counter()
    values.of((1, Sent(0, 1, ((counter,),))))
    reject_mutated_values(values)
    counter.count()
    with pytest.raises(ModelError, match="in place"):
        reject_mutated_values(values)


@pytest.mark.parametrize("reduction", ["symmetry", "saturation,obsolete"])
def test_a_reduction_that_does_not_hold_is_refused(reduction, capsys):
    model = ["--model", "examples/ring_election.py:Ring"]
    assert main([*model, "--reduction", reduction]) == 2
    assert "does not hold here: the model defines channel()" in capsys.readouterr().err
    assert main([*model, "--reduction", "none"]) == 0
    assert "messages arrive in order, none is lost, none is duplicated" in capsys.readouterr().out


@given(st.booleans(), st.booleans(), st.booleans(), st.lists(st.integers(-2, 1), max_size=10))
@example(False, False, True, [-1, -2, 0, 1, 0])
def test_an_unbounded_line_behaves_like_one_that_is_never_full(in_order, loses, repeats, events):
    """A negative event sends a message; any other lets one arrive."""
    channel = Channel(in_order=in_order, loses=loses, repeats=repeats)
    lines = [
        ChannelState(channel),
        ChannelState(dataclasses.replace(channel, capacity=len(events) + 1)),
    ]
    for event in events:
        if event < 0:
            lines = [line.after_sending(-event) for line in lines]
        elif arriving := sorted(lines[0].arriving()):
            lines = [line.after_arrival(arriving[event % len(arriving)]) for line in lines]
        assert lines[0].arriving() == lines[1].arriving()
        # An unbounded channel that reorders and repeats holds only one copy of each message.
        is_set = repeats and not in_order and max(map(events.count, (-1, -2))) > 1
        assert is_set or {*lines[0].certain()} == {*lines[1].certain()}


def test_random_walks_respect_the_channel_guarantees():
    found = simulate(MutualExclusion(3), runs=50, depth=60, seed=1)
    assert found.trace is None
    assert max(length for length, _ in found.lengths) > 20
    assert simulate(Reordered(), runs=200, depth=60, seed=1).trace is not None


def test_a_limit_stops_the_search():
    assert check(Ring(tuple(range(1, 9))), limits=Limits(states=1000)).result == "stopped"


def test_an_invalid_channel_is_rejected():
    with pytest.raises(ModelError, match="must return a Channel, not None"):
        check(Talk(None))


def test_a_channel_holds_at_least_one_message():
    with pytest.raises(ModelError, match="capacity"):
        Channel(capacity=0)
