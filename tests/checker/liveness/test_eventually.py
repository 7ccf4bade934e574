"""Liveness of well-known protocols."""

import json

import pytest

from examples.alternating_bit import AlternatingBit
from examples.peterson import Peterson
from examples.ring_election import Ring
from examples.stabilising_ring import KState
from model_check import Channel, Eventually, Goal, Model, Outcome, Shared, Threads, check
from model_check.cli.report import summary
from model_check.diagrams.trace_export import write
from model_check.reporting.exit_codes import EXIT_DEAD_END, EXIT_OK


class ReadWriteLock(Model):
    """Two readers and a writer; with ``writer_priority``, a waiting writer blocks new readers."""

    processes = (0,)

    def __init__(self, writer_priority):
        self.writer_priority = writer_priority

    def initial_states(self):
        return [(("out", "out", "out"),)]

    def actions(self, process, threads):
        writer = threads[2]
        is_open = writer != "in" and not (self.writer_priority and writer == "waits")
        may_enter = [is_open, is_open, "in" not in threads]
        return [
            (step, thread)
            for thread, at in enumerate(threads)
            for step in [{"out": "ask", "waits": "enter", "in": "leave"}[at]]
            if step != "enter" or may_enter[thread]
        ]

    def act(self, process, threads, action):
        step, thread = action
        now = {"ask": "waits", "enter": "in", "leave": "out"}[step]
        return Outcome(state=(*threads[:thread], now, *threads[thread + 1 :]))

    def goals(self):
        def waits(states):
            return states[0][2] == "waits"

        def is_in(states):
            return states[0][2] == "in"

        return [
            Goal(name="may_write", asked=waits, reached=is_in),
            Eventually(name="writes", asked=waits, reached=is_in, fair=lambda a: a[0] != "ask"),
        ]


def with_liveness(model, **prop):
    """Return the model with this liveness property as its only goal."""

    class WithLiveness(type(model)):
        def goals(self):
            return [Eventually(name="in_the_end", **prop)]

    model.__class__ = WithLiveness
    return model


def alternating_bit(fair):
    def all_arrived(states):
        return len(states[1]) == AlternatingBit().messages

    return with_liveness(AlternatingBit(), reached=all_arrived, fair=lambda action: action in fair)


def ring(loses):
    class FifoRing(Ring):
        def channel(self, source, target):
            return Channel(in_order=True, repeats=False, loses=loses)

        def may_end(self, states):
            return True

    return with_liveness(
        FifoRing(), asked=lambda s: "taking part" in s, reached=lambda s: "leader" in s
    )


NO_REMEDY = "no additional fairness of actions or deliveries makes it hold"


@pytest.mark.parametrize(
    ("model", "explanation"),
    [
        (KState(values=4), None),
        (KState(values=2), NO_REMEDY),
        (ReadWriteLock(writer_priority=True), None),
        (
            ReadWriteLock(writer_priority=False),
            "only this run is excluded by strong fairness of [ask",
        ),
        (Peterson(), None),
        (alternating_bit(["send"]), None),
        (alternating_bit([]), "it holds if you also assume weak fairness per action: send"),
        (ring(loses=False), None),
        (ring(loses=True), NO_REMEDY),
    ],
    ids=[
        "4 values",
        "2 values",
        "writer priority",
        "no writer priority",
        "peterson",
        "fair sender",
        "unfair sender",
        "ring",
        "lossy ring",
    ],
)
def test_known_protocols_get_their_known_liveness_verdicts(model, explanation):
    found = check(model)
    assert found.exit_code == (EXIT_DEAD_END if explanation else EXIT_OK)
    assert all(goal.applicable for goal in found.goals)
    assert explanation is None or explanation in str(found.trace)


def test_possibility_does_not_imply_liveness():
    found = check(ReadWriteLock(writer_priority=False))
    assert [goal.holds for goal in found.goals] == [True, False]
    loop = found.trace.steps[-found.trace.loop :]
    assert loop[0].before == found.trace.final[0]
    assert all(step.action[1] != 2 for step in loop)
    assert "the following steps repeat forever" in str(found.trace)


def test_a_liveness_counterexample_names_lost_messages():
    assert "never delivered: " in str(check(ring(loses=True)).trace)


def test_output_files_preserve_the_loop_of_a_lasso(tmp_path):
    trace = check(KState(values=2)).trace
    for name in "loop.mmd", "loop.json":
        write(trace, tmp_path / name)
    inside = (tmp_path / "loop.mmd").read_text().partition("    loop forever\n")[2]
    assert inside.partition("    end\n")[0].count("\n") == 2 * trace.loop
    assert json.loads((tmp_path / "loop.json").read_text())["loop"] == trace.loop


class Reader(Threads):
    """One thread flips a bit forever; the other can always read it, by an action that varies."""

    def __init__(self, **fields):
        self.fields = {"reached": lambda states: states[0].threads[0] == "done", **fields}

    def begin(self):
        return [Shared(("reads", "flips"), 0)]

    def choices(self, thread, own, bit):
        return {"reads": [("read", bit), ("look", bit)], "flips": ["flip"]}.get(own, [])

    def step(self, thread, own, bit, choice):
        return (own, 1 - bit) if thread else ("done", bit)

    def goals(self):
        return [Eventually(name="ends", **self.fields)]


def test_a_thread_that_always_has_a_fair_action_makes_progress():
    assert check(Reader(fair=lambda turn: turn.thread == 0)).holds
    assert not check(Reader(fair=lambda turn: turn.choice == ("read", 0))).holds
    found = check(Reader(fair=lambda turn: turn == "read"))
    assert "no step is selected; an action looks like Turn(thread=0" in summary(found)
    assert "also assume weak fairness per thread: thread 0" in str(found.trace)


def test_a_goal_whose_premise_never_holds_is_vacuous():
    found = check(Reader(asked=lambda states: False))
    assert (found.idle, found.holds, bool(found.warning)) == (("ends",), False, True)
    assert "happens in every" not in summary(found)
