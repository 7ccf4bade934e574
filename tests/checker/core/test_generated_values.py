"""Compare the checker with a search that merges nothing, and gives each step deep copies.

Each model chooses between two values that code can tell apart, puts its choice into up to two
holders, and hands that to one place where a user's code gets values. It forbids one of the two, or
in a correct model a third.
"""

import random
from collections import Counter
from copy import deepcopy

import pytest

from model_check import (
    AnyFact,
    AnyState,
    AnyStep,
    Channel,
    Eventually,
    Goal,
    Model,
    ModelError,
    Outcome,
    Property,
    Shared,
    Threads,
    check,
)
from model_check.core.properties import on_views
from tests.support.checker.tricky_values import HOLDERS, IDLE, ORDERS, PAIRS, START

VALUES = PAIRS | ORDERS
OF_PROCESSES = "state", "message", "fact", "action", "step", "view", "goal", "liveness", "in place"
OF_THREADS = "own", "memory", "choice"


class Case:
    """The values of a model, and where it uses them."""

    def __init__(self, pair, holders, use, forbidden):
        self.pair, self.holders, self.use, self.forbidden = pair, holders, use, forbidden

    def __repr__(self):
        value = " in ".join([self.pair, *self.holders])
        return f"{type(self).__name__}: {value} as {self.use}, never {self.forbidden}"

    def _wrap(self, value):
        for name in self.holders:
            value = HOLDERS[name][0](value)
        return value

    def _unwrap(self, value):
        for name in reversed(self.holders):
            value = HOLDERS[name][1](value)
        return value

    def _value(self, number):
        return self._wrap(VALUES[self.pair][0](number))

    def _read(self, value):
        return VALUES[self.pair][1](self._unwrap(value))

    def _allows(self, value):
        return self._read(value) != self.forbidden


class Processes(Case, Model):
    """The first process chooses."""

    processes = (0, 1)

    def initial_states(self):
        return [(("start", self._wrap([]) if self.use == "in place" else None), ("waits", None))]

    def actions(self, process, state):
        if state[0] == "start":
            return [self._value(0), self._value(1)] if self.use == "action" else [0, 1]
        return ["read"] if state[0] == "has" else []

    def act(self, process, state, action):
        done = "done", None
        if state[0] == "has":
            read = self._unwrap(state[1])[0] if self.use == "in place" else self._read(state[1])
            return Outcome(state=("saw", read))
        match self.use:
            case "state":
                return Outcome(state=("has", self._value(action)))
            case "message":
                return Outcome(state=done, sends=((1, self._value(action)),))
            case "fact":
                return Outcome(state=done, facts=(self._value(action),))
            case "step":
                return Outcome(state=done, step=(self._value(action),))
            case "action":
                return Outcome(state=("saw", self._read(action)))
            case "in place":
                self._unwrap(state[1]).append(action)
                return Outcome(state=("has", state[1]))
        return Outcome(state=("chose", action))

    def deliver(self, process, state, source, message):
        return Outcome(state=("saw", self._read(message)))

    def _view(self, state):
        return (self._value(state[1]),) if state[0] == "chose" else None

    def _is_fine(self, state):
        return state != ("saw", self.forbidden) if state[0] == "saw" else True

    def properties(self):
        over, predicate = {
            "fact": (AnyFact(), self._allows),
            "step": (AnyStep(), self._allows),
            "view": (AnyState(), on_views(lambda seen: self._allows(*seen), self._view)),
        }.get(self.use, (AnyState(), self._is_fine))
        return [Property(name="never", over=(over,), predicate=predicate)]

    def goals(self):
        goal = {"name": "ends well", "view": self._view, "asked": lambda _: True}
        goal["reached"] = lambda views: views[0] is not None and self._allows(*views[0])
        if self.use == "liveness":
            return [Eventually(**goal, fair=lambda _: True)]
        return [Goal(**goal)] if self.use == "goal" else []

    def _is_wrong(self, outcome):
        views = filter(None, [self._view(outcome.state)])
        values = *outcome.facts, *outcome.step, *(seen for (seen,) in views)
        return not (self._is_fine(outcome.state) and all(map(self._allows, values)))


class OnOrderedChannels(Processes):
    """Its search has no reductions."""

    def channel(self, source, target):
        return Channel(in_order=True, loses=False, repeats=False)


class OneThread(Case, Threads):
    """The thread chooses, and reads in its next step."""

    def begin(self):
        return [Shared((("start", None),))]

    def choices(self, thread, own, memory):
        if own[0] == "start":
            return [self._value(0), self._value(1)] if self.use == "choice" else [0, 1]
        return [None] if own[0] == "has" else []

    def step(self, thread, own, memory, choice):
        if own[0] == "has":
            return ("saw", self._read(own[1] if self.use == "own" else memory)), None
        if self.use == "choice":
            return ("saw", self._read(choice)), None
        value = self._value(choice)
        return (("has", value), None) if self.use == "own" else (("has", None), value)

    def _is_fine(self, state):
        (own,) = state.threads
        return own[0] != "saw" or own[1] != self.forbidden

    def properties(self):
        return [Property(name="never", over=(AnyState(),), predicate=self._is_fine)]

    def _is_wrong(self, outcome):
        return not self._is_fine(outcome.state)


def is_violated(model, states, sent=(), depth=2):
    """Try every run of so many steps. No two values are ever compared."""
    calls = [(p, model.act, (a,)) for p in model.processes for a in model.actions(p, states[p])]
    calls += [(to, model.deliver, (1 - to, message)) for to, message in sent]
    for p, method, arguments in calls if depth else ():
        outcome = method(p, *deepcopy((states[p], *arguments), {id(c): c for c in (IDLE, START)}))
        after = *states[:p], outcome.state, *states[p + 1 :]
        if model._is_wrong(outcome) or is_violated(
            model, after, (*sent, *outcome.sends), depth - 1
        ):
            return True
    return False


def generated(count, seed):
    draw = random.Random(seed)
    while count:
        use = draw.choice(OF_PROCESSES + OF_THREADS)
        kind = OneThread if use in OF_THREADS else draw.choice([Processes, OnOrderedChannels])
        pair = "list" if use == "in place" else draw.choice([*VALUES])
        holders = draw.choices([*HOLDERS], k=draw.randint(0, 2))
        model = kind(pair, holders, use, draw.choice([0, 1, 1, 2]))
        try:
            hash((model._value(0), *model.initial_states()))
        except TypeError:  # the manual asks for hashable values
            continue
        count -= 1
        yield model


def outcome_of(model):
    try:
        return {0: "holds", 12: "violated", 14: "violated"}[check(model).exit_code]
    except ModelError:
        return "refused"


def allowed_for(model):
    if model.pair in ORDERS:  # in some order, each of the two is read
        return {"refused", "holds" if model.forbidden == 2 else "violated"}
    right = "violated" if is_violated(model, model.initial_states()[0]) else "holds"
    return {right, "refused"} if model.use == "in place" else {right}


@pytest.mark.parametrize("count", [300, pytest.param(10_000, marks=pytest.mark.long)])
def test_the_checker_agrees_with_a_search_over_deep_copies(count):
    found, wrong = Counter(), []
    for model in generated(count, seed=1):
        found[model.use, outcome := outcome_of(model)] += 1
        if outcome not in allowed_for(model):
            wrong.append(f"{model!r}: {outcome}")
    assert not wrong, "\n".join(wrong)
    assert all(found[use, "violated"] for use in {*OF_PROCESSES, *OF_THREADS} - {"in place"})


@pytest.mark.parametrize("pair", ORDERS)
@pytest.mark.parametrize("use", [use for use in OF_PROCESSES + OF_THREADS if use != "in place"])
def test_code_that_reads_the_order_of_a_set_never_passes(use, pair):
    for kind in [OneThread] if use in OF_THREADS else [Processes, OnOrderedChannels]:
        assert outcome_of(kind(pair, ["record"], use, 1)) != "holds"
