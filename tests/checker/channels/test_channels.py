"""Channels with guarantees, such as FIFO order: the search explores exactly their behaviours."""

import builtins
import dataclasses
import itertools
import re
import sys
from dataclasses import dataclass, replace
from importlib import import_module

import pytest
from hypothesis import example, given, settings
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
from model_check.channels.network import ChannelState, losses, with_sent
from model_check.channels.network import arrivals as arrivals_from
from model_check.core.values import Numbering
from model_check.runs.stepper import Stepper
from model_check.soundness.purity import reject_mutated_values
from tests.support.checker.imports import UNREDUCED, main, simulate
from tests.support.checker.notes import notes
from tests.support.doc_runner import ROOT

FIFO = Channel(in_order=True, loses=False, repeats=False)


def reference_graph(model, capacity=None):
    """Map each state to its successors, by an independent search over reliable FIFO channels.

    With a ``capacity``, the channels are bounded and also lose and duplicate messages.
    """
    seen, stack = {}, [(tuple(s), frozenset()) for s in model.initial_states()]
    while stack:
        node = stack.pop()
        if node in seen:
            continue
        successors = seen[node] = []
        states, queues = node[0], dict(node[1])
        steps = []
        for (source, target), queue in queues.items():
            state = states[model.processes.index(target)]
            received = target, model.deliver(target, state, source, queue[0])
            steps.append((*received, {**queues, (source, target): queue[1:]}))
            if capacity:
                steps.append((*received, queues))
                for i in range(len(queue)):
                    rest = {**queues, (source, target): queue[:i] + queue[i + 1 :]}
                    steps.append((target, Outcome(state=state), rest))
        for process, state in zip(model.processes, states, strict=True):
            acts = (model.act(process, state, action) for action in model.actions(process, state))
            steps += [(process, outcome, queues) for outcome in acts]
        for process, outcome, left in steps:
            i, after = model.processes.index(process), dict(left)
            for target, message in outcome.sends:
                queue = after.get((process, target), ())
                after[process, target] = queue if len(queue) == capacity else (*queue, message)
            full = frozenset((link, queue) for link, queue in after.items() if queue)
            successors.append(((*states[:i], outcome.state, *states[i + 1 :]), full))
        stack += successors
    return seen


@pytest.mark.parametrize(
    ("model", "capacity"),
    [
        (Ring(), None),
        (Ring((1, 2, 3, 4, 5)), None),
        (MutualExclusion(), None),
        (AlternatingBit(), 2),
        (Peterson(), None),
    ],
    ids=["ring of 4", "ring of 5", "mutual exclusion", "alternating bit", "threads"],
)
def test_state_count_matches_the_reference_search(model, capacity):
    found = check(model)
    assert (found.result, found.states) == ("exhausted", len(reference_graph(model, capacity)))


def distance_to(graph, node, is_target):
    """Return the length of a shortest path to a target state, or ``None`` if there is none."""
    visited, level = {node}, [node]
    for steps in itertools.count():
        if any(map(is_target, level)):
            return steps
        level = {after for before in level for after in graph[before]} - visited
        visited |= level
        if not level:
            return None


@pytest.mark.parametrize("others_reply", [True, False])
def test_goal_reachability_matches_the_reference_search(others_reply):
    class Users(MutualExclusion):
        def actions(self, process, state):
            return super().actions(process, state) if others_reply or process == 0 else []

        def deliver(self, process, *step):
            outcome = super().deliver(process, *step)
            return outcome if others_reply or process == 0 else replace(outcome, sends=())

        def goals(self):
            def asked(states):
                return states[0].phase == "waiting" or None

            return [Goal(name="first_uses_it", asked=asked, reached=in_use)]

    def in_use(states):
        return states[0].phase == "using" or None

    found, graph = check(Users()), reference_graph(Users())
    waiting = [node for node in graph if node[0][0].phase == "waiting"]
    lengths = {distance_to(graph, node, lambda node: in_use(node[0])) for node in waiting}
    (goal,) = found.goals
    assert (goal.applicable, goal.holds) == (len(waiting), others_reply)
    assert (None in lengths) != others_reply
    distances = lengths - {None} or {0}
    assert (goal.shortest, goal.longest) == (min(distances), max(distances))
    assert found.exit_code == (0 if others_reply else 14)
    assert others_reply or found.trace.final[0].phase == "waiting"


DOCUMENTED_COUNTS = re.findall(
    r"^\| `(\w+)\.py:(\w+)` \| ([\d,]+) \|",
    (ROOT / "docs/checker/modelling.md").read_text(),
    re.MULTILINE,
)


@pytest.mark.parametrize(("file", "name", "states"), DOCUMENTED_COUNTS)
def test_documented_state_counts_are_correct(file, name, states):
    model = getattr(import_module(f"examples.{file}"), name)()
    assert check(model, reductions=UNREDUCED).states == int(states.replace(",", ""))
    assert len((ROOT / "examples" / f"{file}.py").read_text().splitlines()) <= 80


@pytest.mark.parametrize("model", [TwoPhaseCommit, Fenced, Patient])
def test_compiled_search_agrees_on_a_channel_without_guarantees(model):
    class ExplicitChannel(model):
        def channel(self, source, target):
            return Channel()

    found, compiled = check(ExplicitChannel()), check(model(), reductions=UNREDUCED)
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
    class WeakerChannel(MutualExclusion):
        def channel(self, source, target):
            return channel

        def may_end(self, states):
            return {state.phase for state in states} == {"done"}

    assert check(WeakerChannel()).trace.violation.property.name == prop


class BurstSender(Model):
    """One process sends 1, 2, 3 in a single step; the other records the first three deliveries."""

    processes = (1, 2)

    def __init__(self, channel, sends=(1, 2, 3), end=None):
        self.link, self.sends, self.end = channel, sends, end

    def channel(self, source, target):
        return self.link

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


class SequentialSender(BurstSender):
    """Like ``BurstSender``, but each message is sent in a step of its own."""

    def actions(self, process, state):
        return ["send"] if process == 1 and len(state) < 3 else []

    def act(self, process, state, action):
        return Outcome(state=(*state, "sent"), sends=((2, len(state) + 1),))


def arrivals(channel, model_class=BurstSender, **options):
    """Return every sequence of messages that the receiver holds in some reachable state."""
    seen = notes(set)

    class Recording(model_class):
        def properties(self):
            record = lambda state: seen.add(state) or True  # noqa: E731
            return [Property(name="seen", over=(AnyState(),), predicate=record)]

    assert check(Recording(channel, **options)).result == "exhausted"
    return {state for state in seen if "sent" not in state}


def shortest_paths(model):
    """Yield a shortest path to every state, by breadth-first search with the stepper."""
    paths, visited = [Stepper(model)], set()
    while paths:
        here = paths.pop(0)
        state = tuple(here.states), tuple(here.network.arriving())
        if state in visited:
            continue
        visited.add(state)
        yield here
        for choice in here.choices():
            after = here.copy()
            after.take(choice.step)
            paths.append(after)


def sequences_up_to(max_length, choose):
    return {found for size in range(max_length + 1) for found in choose((1, 2, 3), size)}


@pytest.mark.parametrize(
    ("channel", "expected"),
    [
        (FIFO, {(), (1,), (1, 2), (1, 2, 3)}),
        (Channel(in_order=True, repeats=False), sequences_up_to(3, itertools.combinations)),
        (Channel(in_order=True), sequences_up_to(3, itertools.combinations_with_replacement)),
        (Channel(loses=False, repeats=False), sequences_up_to(3, itertools.permutations)),
        (Channel(repeats=False), sequences_up_to(3, itertools.permutations)),
        (Channel(), {f for n in range(4) for f in itertools.product((1, 2, 3), repeat=n)}),
        (Channel(capacity=2), {f for n in range(4) for f in itertools.product((1, 2), repeat=n)}),
        (Channel(in_order=True, repeats=False, capacity=2), {(), (1,), (2,), (1, 2)}),
    ],
    ids=lambda value: str(value) if isinstance(value, Channel) else None,  # sets have no order
)
def test_deliveries_respect_the_channel_guarantees(channel, expected):
    assert arrivals(channel) == expected
    assert {path.states[1] for path in shortest_paths(BurstSender(channel))} == expected


@pytest.mark.parametrize("end", [(), (1, 2), (1, 2, 3), "never"], ids=str)
@pytest.mark.parametrize("guarantees", [*itertools.product((True, False), repeat=3)], ids=str)
def test_stepping_and_simulation_find_the_same_deadlocks_as_the_search(end, guarantees):
    in_order, loses, repeats = guarantees
    model = BurstSender(Channel(in_order=in_order, loses=loses, repeats=repeats), end=end)
    found = check(model)
    deadlocked = [path for path in shortest_paths(model) if "no_deadlock" in path.violations]
    assert bool(deadlocked) == (found.exit_code == 12)
    assert not deadlocked or deadlocked[0].trace().length == found.trace.length
    walks = simulate(model, runs=50, depth=20, seed=1)
    assert bool(walks.trace) == bool(deadlocked)


def test_a_message_that_leaves_a_channel_frees_capacity():
    """A message leaves when it is lost or delivered for the last time."""
    for channel, expected in {
        Channel(capacity=1): sequences_up_to(3, itertools.combinations_with_replacement),
        Channel(capacity=1, repeats=False): sequences_up_to(3, itertools.combinations),
        Channel(capacity=1, repeats=False, loses=False): {(), (1,), (1, 2), (1, 2, 3)},
    }.items():
        assert arrivals(channel, SequentialSender) == expected
        assert {path.states[1] for path in shortest_paths(SequentialSender(channel))} == expected


def test_a_full_channel_drops_the_message_or_blocks_the_sender():
    assert arrivals(Channel(in_order=True, repeats=False, capacity=1)) == {(), (1,)}
    blocking = Channel(in_order=True, loses=False, repeats=False, capacity=2)
    assert arrivals(blocking) == {()}
    assert Stepper(BurstSender(blocking)).choices() == []
    assert arrivals(blocking, sends=(1, 2)) == {(), (1,), (1, 2)}


def test_a_deadlock_is_a_violation(capsys):
    assert check(BurstSender(FIFO, end=(1, 2, 3))).exit_code == 0
    found = check(BurstSender(Channel(in_order=True, repeats=False), end=(1, 2, 3)))
    assert (found.exit_code, found.trace.violation.property.name) == (12, "no_deadlock")
    assert found.trace.final == (("sent",), ())  # everything was lost


def test_a_nonterminating_model_is_not_reported_as_vacuous():
    class Endless(BurstSender):
        def actions(self, process, state):
            return ["on"] if process == 1 else []

        def act(self, process, state, action):
            return Outcome(state=not state)

    *_, deadlock = check(Endless(FIFO, end="never")).properties
    assert (deadlock.property.name, deadlock.non_vacuous) == ("no_deadlock", 3)


CALLS = itertools.count()


class Incomparable:
    """A state that is compared by identity, not by its field."""

    def __init__(self):
        self.sent = 0


@dataclass(unsafe_hash=True)
class Counter:
    """A hashable state that is mutated in place."""

    sent: int = 0

    def count(self):
        self.sent += 1
        return self


@pytest.mark.parametrize(
    ("message", "initial", "step"),
    [
        ("is not hashable", [], lambda state: state),
        ("compared by content", Incomparable(), lambda state: state),
        ("changed a state, message or fact in place", Counter(), Counter.count),
        ("not a pure function", 0, lambda _: next(CALLS)),
    ],
)
def test_model_errors_are_reported_as_on_the_default_network(message, initial, step):
    class Faulty(BurstSender):
        def initial_states(self):
            return [(initial, initial)]

        def actions(self, process, state):
            return ["count"]

        def act(self, process, state, action):
            return Outcome(state=step(state))

    with pytest.raises(ModelError, match=message):
        check(Faulty(FIFO))


@dataclass(frozen=True, slots=True)
class Holder:
    """A record around a value."""

    held: object


CONTAINERS = {
    "tuple": lambda value: (1, value),
    "named tuple": lambda value: Sent(0, 1, value),
    "dataclass": Holder,
    "set": lambda value: frozenset({value}),
}
if sys.version_info >= (3, 15):
    CONTAINERS["key"] = lambda value: builtins.frozendict({value: 1})
    CONTAINERS["value"] = lambda value: builtins.frozendict({1: value})


@pytest.mark.parametrize("inner", CONTAINERS)
@pytest.mark.parametrize("outer", CONTAINERS)
def test_in_place_mutation_is_detected_inside_containers(outer, inner):
    values, counter = Numbering(), Counter()
    values.of(CONTAINERS[outer](CONTAINERS[inner]((counter,))))
    reject_mutated_values(values)
    counter.count()
    with pytest.raises(ModelError, match="in place"):
        reject_mutated_values(values)


@pytest.mark.parametrize("reduction", ["symmetry", "saturation,obsolete"])
def test_reductions_that_are_unsound_for_custom_channels_are_rejected(reduction, capsys):
    model = ["--model", "examples/ring_election.py:Ring"]
    assert main([*model, "--reduction", reduction]) == 2
    assert "does not hold for this model: the model defines channel()" in capsys.readouterr().err
    assert main([*model, "--reduction", "none"]) == 0
    assert "messages arrive in order, none is lost, none is duplicated" in capsys.readouterr().out


@given(st.booleans(), st.booleans(), st.booleans(), st.lists(st.integers(-2, 1), max_size=10))
@example(False, False, True, [-1, -2, 0, 1, 0])
def test_an_unbounded_channel_behaves_like_a_bounded_one_that_is_never_full(
    in_order, loses, repeats, events
):
    """A negative event sends a message; any other delivers one."""
    channel = Channel(in_order=in_order, loses=loses, repeats=repeats)
    queues = [
        ChannelState(channel),
        ChannelState(dataclasses.replace(channel, capacity=len(events) + 1)),
    ]
    for event in events:
        if event < 0:
            queues = [queue.after_sending(-event) for queue in queues]
        elif arriving := sorted(queues[0].arriving()):
            queues = [queue.after_arrival(arriving[event % len(arriving)]) for queue in queues]
        assert queues[0].arriving() == queues[1].arriving()
        # An unbounded channel that reorders and repeats holds only one copy of each message.
        is_set = repeats and not in_order and max(map(events.count, (-1, -2))) > 1
        assert is_set or {*queues[0].certain()} == {*queues[1].certain()}


@settings(max_examples=300, derandomize=True)
@given(st.booleans(), st.booleans(), st.integers(1, 4), st.lists(st.integers(-4, 2), max_size=14))
def test_a_lossy_channel_with_a_capacity_allows_what_all_its_contents_do(
    in_order, repeats, capacity, events
):
    """The reference keeps every possible content. A negative event sends messages."""
    channel = Channel(in_order=in_order, repeats=repeats, capacity=capacity)
    state, every = ChannelState(channel), {()}
    for event in events:
        if event < 0:
            state = state.after_sending(*(burst := range(-event, 0, -2)))
            for message in burst:
                every = {with_sent(channel, content, message) for content in every}
        elif arriving := sorted(state.arriving()):
            state = state.after_arrival(message := arriving[event % len(arriving)])
            every = {
                rest for one in every for m, rest in arrivals_from(channel, one) if m == message
            }
        for _ in range(capacity):
            every |= {fewer for content in every for fewer in losses(channel, content)}
        assert state.arriving() == {message for content in every for message in content}
        assert sorted(*state.cases()) == sorted(every)


def test_a_long_lossy_channel_keeps_one_content():
    state = ChannelState(Channel(in_order=True, capacity=64)).after_sending(*range(12))
    assert state.after_arrival(3).contents == {tuple(range(3, 12))}


def test_random_walks_respect_the_channel_guarantees():
    found = simulate(MutualExclusion(3), runs=50, depth=60, seed=1)
    assert found.trace is None
    assert max(length for length, _ in found.lengths) > 20
    assert simulate(Reordered(), runs=200, depth=60, seed=1).trace is not None


def test_a_state_limit_stops_a_search_with_custom_channels():
    assert check(Ring(tuple(range(1, 9))), limits=Limits(states=1000)).result == "stopped"


def test_an_invalid_channel_is_rejected():
    with pytest.raises(ModelError, match="must return a Channel, not None"):
        check(BurstSender(None))


def test_a_channel_with_capacity_zero_is_rejected():
    with pytest.raises(ModelError, match="capacity"):
        Channel(capacity=0)
