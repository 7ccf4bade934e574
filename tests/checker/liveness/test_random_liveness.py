"""Liveness of random models: against a reference, against SPIN, and against ``Goal``."""

import re
import shutil
import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import assume, given, settings

from model_check import Channel, Goal, check
from tests.support.checker.random_models import (
    ChannelModel,
    LeadsTo,
    liveness_models,
    thread_models,
)
from tests.support.checker.reference_liveness import FairRuns
from tests.support.checker.reference_search import Reference


def compare(model):
    """Compare the verdict, the count of states and the lasso with the reference."""
    graph = Reference(model, limit=40)
    assume(graph.is_complete)
    found, (goal,) = check(model), model.goals()
    runs = FairRuns(graph, goal, *goal.down)
    assert found.result == runs.verdict()
    assert found.states == len(runs.inside) or not isinstance(model, ChannelModel)
    if trace := found.trace:
        stem = len(trace.steps) - trace.loop
        assert runs.has_fair_cycle(trace.steps[stem:], trace.states[stem])
        if len(goal.over) == 1 and not any(goal.down):
            assert goal.asked(trace.states[trace.asked_after])
            reached = [*map(goal.reached, trace.states)]
            assert not (all(reached[stem:]) if goal.for_good else any(reached[trace.asked_after :]))


@settings(max_examples=200)
@given(liveness_models())
def test_liveness_of_random_process_models_matches_the_reference(model):
    compare(model)


@settings(max_examples=100)
@given(thread_models())
def test_liveness_of_random_thread_models_matches_the_reference(model):
    compare(model)


@pytest.mark.slow
@settings(max_examples=100)
@given(liveness_models())
def test_a_liveness_property_that_holds_implies_that_its_goal_stays_reachable(model):
    """Not if a state constraint cuts states off: the goal check reaches others, by losses."""
    model = replace(model, goal=replace(model.goal, once=False, also_reached_by=None))
    (live,), found = model.goals(), check(model)
    if found.result == "exhausted" and not found.outside:
        goal = Goal(name="possible", asked=live.asked, reached=live.reached, down=live.down)
        model.goals = lambda: [goal]
        assert check(model).result == "exhausted"


@pytest.mark.slow
@settings(max_examples=60)
@given(liveness_models())
def test_liveness_on_lossy_channels_implies_liveness_on_lossless_channels(model):
    def result(loses):
        goal = LeadsTo(model.goal.reached, model.goal.asked, fair=("ab",))
        channels = dict.fromkeys([(0, 1), (1, 0)], Channel(loses=loses))
        return check(ChannelModel(rules=model.rules, channels=channels, goal=goal)).result

    assert (result(loses=True), result(loses=False)) != ("exhausted", "dead end")


def promela(model, formulas):
    """Return a model of threads in Promela, with one named LTL property per formula.

    One more process never blocks: with ``-f``, SPIN misses some cycles that stutter in a deadlock.
    """
    lines = ["byte own0, own1, shared, tick;", "active proctype clock() { do :: tick = !tick od }"]
    for thread in (0, 1):
        lines.append(f"active proctype thread{thread}() {{ do :: false")
        lines += [
            f":: d_step {{ own{t} == {own} && shared == {x} -> own{t} = {to}; shared = {y} }}"
            for (t, own, x, _), (to, y) in model.rules.items()
            if t == thread
        ]
        lines.append("od }")
    for name in ("asked", "reached"):
        cases = (
            f"(own0 == {a} && own1 == {b} && shared == {x})"
            for a, b, x in getattr(model.goal, name)
        )
        lines.append(f"#define {name} ({' || '.join(cases) or int(name == 'asked')})")
    return "\n".join([*lines, *(f"ltl f{i} {{ {text} }}" for i, text in enumerate(formulas)), ""])


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("spin") and shutil.which("gcc")), reason="SPIN is missing")
@settings(max_examples=15)
@given(thread_models(may_stutter=False))
def test_liveness_of_weakly_fair_threads_matches_spin(model):
    formulas = {
        "[] (asked -> <> reached)": {},
        "[] <> reached": {"asked": ()},
        "<> reached": {"asked": (), "once": True},
        "<> [] reached": {"asked": (), "for_good": True},
    }
    goal = LeadsTo(model.goal.reached, model.goal.asked, fair=("ab",))
    with tempfile.TemporaryDirectory() as folder:

        def run(*command):
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True)
            return done.stdout

        Path(folder, "model.pml").write_text(promela(model, formulas))
        run("spin", "-a", "model.pml")
        run("gcc", "-DNOREDUCE", "-w", "-o", "pan", "pan.c")
        for i, changes in enumerate(formulas.values()):
            (errors,) = re.findall(
                r"errors: (\d+)", run("./pan", "-a", "-f", "-w12", "-N", f"f{i}")
            )
            found = check(replace(model, goal=replace(goal, **changes)))
            assert found.result == ("dead end" if int(errors) else "exhausted"), changes
