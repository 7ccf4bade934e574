"""A false hint, on which a reduction relies, would hide a violation and must be refuted.

Each model here has one false hint. Its violation is missed unless that hint is verified, so no
other check can mask the one under test.
"""

import itertools
from dataclasses import dataclass, field, replace

import pytest

from model_check import AnyFact, AnyState, AnyStep, Channel, Goal, Model, Outcome, Property, check
from model_check.core.transitions import Transitions
from model_check.model import AllStates, AllWhere
from model_check.soundness.obsolete_messages import MessageCheck
from model_check.soundness.past_facts import FactCheck


def never(shape, predicate):
    """Return a property that is violated wherever the predicate is true."""
    return Property(name="never", over=shape, predicate=lambda *values: not predicate(*values))


NEVER_BAD = never((AnyState(),), lambda state: state == "bad")
NEVER_BOTH = never((AnyFact(str), AnyFact(str)), lambda f, g: (f, g) == ("f", "g"))


def does(state, *sends, facts=(), step=()):
    """Return the outcome of a step."""
    return Outcome(state=state, sends=sends, facts=tuple(facts), step=step)


@dataclass(eq=False)
class Small(Model):
    """A model whose steps and hints are given as tables; a message without a rule is ignored."""

    start: tuple
    acts: dict = field(default_factory=dict)
    """The outcome of the only action, by state or by (process, state)."""
    gets: dict = field(default_factory=dict)
    """The outcome of a delivery, by (state, message) or (process, state, message)."""
    obsolete: tuple = ()
    """The obsolete messages, as (state, message) or (process, state, message)."""
    representatives: dict = field(default_factory=dict)
    """The representative of a message, by (state, message)."""
    past: tuple = ()
    """The past facts, as (state, fact) or (process, state, fact)."""
    prop: Property = NEVER_BAD
    symmetric: tuple = ()
    goal: Goal | None = None

    def __post_init__(self):
        self.processes = tuple(range(len(self.start)))

    def initial_states(self):
        return [self.start]

    def actions(self, process, state):
        return ["act"] if {state, (process, state)} & {*self.acts} else []

    def act(self, process, state, action):
        return self.acts.get((process, state)) or self.acts[state]

    def deliver(self, process, state, source, message):
        wanted = [(process, state, message), (state, message)]
        found = next((self.gets[key] for key in wanted if key in self.gets), Outcome(state=state))
        if isinstance(found, Exception):
            raise found
        return found

    def is_obsolete(self, process, state, source, message):
        return bool({(state, message), (process, state, message)} & {*self.obsolete})

    def representative(self, process, state, source, message):
        return self.representatives.get((state, message), message)

    def is_past(self, process, state, fact):
        return bool({(state, fact), (process, state, fact)} & {*self.past})

    def interchangeable(self):
        return [self.symmetric] if self.symmetric else []

    def rename_state(self, renaming, value):
        return SWAPPED.get(value, value) if renaming[1] == 2 else value

    rename_message = rename_fact = rename_state

    def properties(self):
        return [self.prop]

    def goals(self):
        return [self.goal] if self.goal else []


SEND = {"send": does("sent", (1, "m"))}
BOTH = {"send": does("sent", (1, "m"), (1, "n"))}
FACT = {"send": does("sent", (1, "m"), facts="f")}

OBSOLETE = "an obsolete message has no effect"
SAME = "a message and its representative have the same effect"
STAYS = "an obsolete message stays obsolete"
MERGED = "messages that were merged stay merged"
PAST = "a fact that is past stays past"
RECORDED = "no recorded fact violates a property with a past one"
VIOLATIONS = "no state violates a property with a past fact"

NEVER_BAD_STEP = never((AnyStep(),), lambda step: step == "bad")
NEVER_F = never((AnyFact(str),), lambda fact: fact == "f")

MODELS = {
    "obsolete, but it changes the process": (
        OBSOLETE,
        Small(("send", "x"), SEND, {("x", "m"): does("bad")}, obsolete=(("x", "m"), ("bad", "m"))),
    ),
    "obsolete, but it changes the process, and merged elsewhere": (
        OBSOLETE,
        Small(
            ("send", "asleep"),
            {**BOTH, "asleep": does("x")},
            {("x", "m"): does("bad")},
            obsolete=tuple((state, message) for state in ("x", "bad") for message in "mn"),
            representatives={("asleep", "m"): "n"},
        ),
    ),
    "obsolete, but it causes a reply": (
        OBSOLETE,
        Small(
            ("send", "x"),
            SEND,
            {("x", "m"): does("x", (0, "n")), ("sent", "n"): does("bad")},
            obsolete=(("x", "m"),),
        ),
    ),
    "obsolete, but a fact is recorded": (
        OBSOLETE,
        Small(
            ("send", "x"),
            SEND,
            {("x", "m"): does("x", facts="f")},
            obsolete=(("x", "m"),),
            prop=NEVER_F,
        ),
    ),
    "obsolete, but it raises": (
        OBSOLETE,
        Small(("send", "x"), SEND, {("x", "m"): ValueError()}, obsolete=(("x", "m"),)),
    ),
    "obsolete, but its step violates a property": (
        OBSOLETE,
        Small(
            ("send", "x"),
            SEND,
            {("x", "m"): does("x", step=("bad",))},
            obsolete=(("x", "m"),),
            prop=NEVER_BAD_STEP,
        ),
    ),
    "represented, but it changes more": (
        SAME,
        Small(
            ("send", "x"),
            BOTH,
            {("x", "n"): does("bad")},
            representatives={("x", "n"): "m", ("bad", "n"): "m"},
        ),
    ),
    "represented, but it causes a reply": (
        SAME,
        Small(
            ("send", "x"),
            BOTH,
            {("x", "n"): does("x", (0, "n")), ("sent", "n"): does("bad")},
            representatives={("x", "n"): "m"},
        ),
    ),
    "represented, but a fact is recorded": (
        SAME,
        Small(
            ("send", "x"),
            BOTH,
            {("x", "n"): does("x", facts="f")},
            representatives={("x", "n"): "m"},
            prop=NEVER_F,
        ),
    ),
    "represented, but it raises": (
        SAME,
        Small(("send", "x"), BOTH, {("x", "n"): ValueError()}, representatives={("x", "n"): "m"}),
    ),
    "represented, but its step violates a property": (
        SAME,
        Small(
            ("send", "x"),
            BOTH,
            {("x", "n"): does("x", step=("bad",))},
            representatives={("x", "n"): "m"},
            prop=NEVER_BAD_STEP,
        ),
    ),
    "not obsolete any more after a delivery": (
        STAYS,
        Small(
            ("send", "x"),
            {**SEND, "sent": does("done", (1, "wake"))},
            {("x", "wake"): does("awake"), ("awake", "m"): does("bad")},
            obsolete=(("x", "m"),),
        ),
    ),
    "not obsolete any more after one of two deliveries": (
        STAYS,
        Small(
            ("send", "x"),
            {**SEND, "sent": does("done", (1, "wake"), (1, "rest"))},
            {("x", "wake"): does("awake"), ("x", "rest"): does("y"), ("awake", "m"): does("bad")},
            obsolete=(("x", "m"), ("y", "m")),
        ),
    ),
    "not obsolete any more after the other of two deliveries": (
        STAYS,
        Small(
            ("send", "x"),
            {**SEND, "sent": does("done", (1, "rest"), (1, "wake"))},
            {("x", "wake"): does("awake"), ("x", "rest"): does("y"), ("awake", "m"): does("bad")},
            obsolete=(("x", "m"), ("y", "m")),
        ),
    ),
    "not obsolete any more after an action": (
        STAYS,
        Small(
            ("send", "asleep"),
            {**SEND, "x": does("awake")},
            {("asleep", "m"): does("x"), ("awake", "m"): does("bad")},
            obsolete=(("x", "m"),),
        ),
    ),
    "not equivalent any more after a delivery": (
        MERGED,
        Small(
            ("send", "x"),
            {**BOTH, "sent": does("done", (1, "wake"))},
            {("x", "wake"): does("awake"), ("awake", "n"): does("bad")},
            representatives={("x", "n"): "m"},
        ),
    ),
    "not equivalent any more after an action": (
        MERGED,
        Small(
            ("send", "asleep"),
            {**BOTH, "x": does("awake")},
            {("asleep", "m"): does("x"), ("asleep", "n"): does("x"), ("awake", "n"): does("bad")},
            representatives={("x", "n"): "m", ("asleep", "n"): "m"},
        ),
    ),
    "only one of two merged messages becomes obsolete": (
        MERGED,
        Small(
            ("send", "x"),
            {**BOTH, "sent": does("done", (1, "wake"))},
            {("x", "wake"): does("awake"), ("awake", "n"): does("bad")},
            representatives={("x", "n"): "m"},
            obsolete=(("awake", "m"),),
        ),
    ),
    "not past any more after a delivery": (
        PAST,
        Small(
            ("send", "x"),
            {**FACT, "y": does("z", facts="g"), "sent": does("done", (1, "n"))},
            {("x", "n"): does("y")},
            past=(("sent", "f"), ("done", "f"), ("x", "f")),
            prop=NEVER_BOTH,
        ),
    ),
    "not past any more after an action": (
        PAST,
        Small(
            ("send", "asleep"),
            {**FACT, "x": does("y"), "y": does("z", facts="g")},
            {("asleep", "m"): does("x")},
            past=(("sent", "f"), ("x", "f")),
            prop=NEVER_BOTH,
        ),
    ),
    "past, but a delivery records a conflicting fact": (
        RECORDED,
        Small(
            ("send", "x"),
            {**FACT, "sent": does("done", (1, "n"))},
            {("x", "n"): does("y", facts="g")},
            past=(("sent", "f"), ("done", "f"), ("x", "f"), ("y", "f")),
            prop=NEVER_BOTH,
        ),
    ),
    "past, but an action records a conflicting fact": (
        RECORDED,
        Small(
            ("send", "asleep"),
            {**FACT, "x": does("y", facts="g")},
            {("asleep", "m"): does("x")},
            past=(("sent", "f"), ("asleep", "f"), ("x", "f"), ("y", "f")),
            prop=NEVER_BOTH,
        ),
    ),
    "past, but the conflicting fact is the first argument": (
        RECORDED,
        Small(
            ("send", "asleep"),
            {**FACT, "x": does("y", facts="g")},
            {("asleep", "m"): does("x")},
            past=(("sent", "f"), ("asleep", "f"), ("x", "f"), ("y", "f")),
            prop=never((AnyFact(str), AnyFact(str)), lambda f, g: (f, g) == ("g", "f")),
        ),
    ),
    **{
        f"past, but {what}": (
            VIOLATIONS,
            Small(
                ("send", "x"),
                {**FACT, "y": does("z")},
                {("x", "m"): does("y")},
                past=tuple((state, "f") for state in ("sent", "x", "y", "z")),
                prop=never((AnyFact(str), *shape), predicate),
            ),
        )
        for what, shape, predicate in (
            ("a state conflicts with it", (AnyState(),), lambda _, state: state == "z"),
            (
                "a set conflicts with it",
                (AllWhere(lambda _, state: state == "z"),),
                lambda _, who: bool(who),
            ),
            (
                "a state and a set conflict with it",
                (AnyState(), AllWhere(lambda _, state: state == "z")),
                lambda _, state, who: state == "sent" and bool(who),
            ),
        )
    },
}

SWAPPED = {f"{word}{a}": f"{word}{b}" for word in "afwstu" for a, b in ("12", "21")}
IS_READY = AllWhere(lambda _, state: state == "ready")


def winner(*over, where, **more):
    """Return a model in which process 0 records which of the symmetric 1 and 2 it hears first."""
    return Small(
        ("wait", "x", "x"),
        {(i, "x"): does("ready", (0, f"a{i}")) for i in (1, 2)},
        {("wait", f"a{i}"): does(f"w{i}", facts=(f"f{i}", "g"), step=(f"w{i}",)) for i in (1, 2)},
        prop=never(over, where),
        symmetric=(1, 2),
        **more,
    )


STEP = "the step is the same after renaming the processes"
ACTS = "the effect of its actions is the same after renaming the processes"
PROPERTY = "property never is the same after renaming the processes"
GOAL = "goal first is the same after renaming the processes"
KEPT = "obsolete and merged messages are the same after renaming the processes"
PAST_RENAMED = "past facts are the same after renaming the processes"
TO_ALL = {"send": does("sent", (1, "m"), (2, "m"))}

MODELS |= {
    f"one process {what}": (
        STEP,
        Small(
            ("send", "x", "x"),
            TO_ALL,
            {("x", "m"): does("y"), (2, "x", "m"): other, ("sent", "n"): does("bad")},
            symmetric=(1, 2),
            prop=prop,
        ),
    )
    for what, other, prop in (
        ("reaches another state", does("bad"), NEVER_BAD),
        ("replies", does("y", (0, "n")), NEVER_BAD),
        ("records a fact", does("y", facts="f"), NEVER_F),
    )
}
MODELS |= {
    f"the property is asymmetric, {what}": (PROPERTY, winner(*over, where=where))
    for what, over, where in (
        ("by its state", (AnyState(),), lambda s: s == "w2"),
        ("by two states", (AnyState(), AnyState()), lambda *s: s == ("w2", "ready")),
        ("by all states", (AllStates(),), lambda s: s == ("w2", "ready", "ready")),
        ("by a fact", (AnyFact(str),), lambda f: f == "f2"),
        ("by two facts", (AnyFact(str), AnyFact(str)), lambda *f: f == ("f2", "g")),
        ("by a fact and a state", (AnyFact(str), AnyState()), lambda *v: v == ("f2", "ready")),
        ("by a set", (AnyFact(str), IS_READY), lambda _, who: who == {2}),
        ("by a state and a set", (AnyFact(str), AnyState(), IS_READY), lambda *v: v[2] == {2}),
        ("by a step", (AnyStep(),), lambda step: step == "w2"),
        (
            "by the members of a set",
            (AnyFact(str), AllWhere(lambda f, s: (f, s) == ("f2", "ready"))),
            lambda _, who: who,
        ),
        (
            "by the members of a set of a state",
            (AnyFact(str), AnyState(), AllWhere(lambda s, other: (s, other) == ("w2", "ready"))),
            lambda *v: v[2],
        ),
    )
}
MODELS |= {
    "one process acts in another way": (
        ACTS,
        Small(
            ("", "x", "x"),
            {"x": does("y"), "y": does("z"), (2, "y"): does("bad")},
            prop=never((AnyState(), AnyState()), lambda *states: states == ("bad", "x")),
            symmetric=(1, 2),
        ),
    ),
    "a goal is reached with one process alone": (
        GOAL,
        winner(
            AnyState(),
            where=lambda _: False,
            goal=Goal(
                name="first", asked=lambda _: True, reached=lambda states: states[0] != "w2" or None
            ),
        ),
    ),
    "only one of two interchangeable processes raises": (
        "property no_exception is the same after renaming the processes",
        Small(("send", "x", "x"), TO_ALL, {(2, "x", "m"): ValueError()}, symmetric=(1, 2)),
    ),
    "a fact is past for one process alone": (
        PAST_RENAMED,
        Small(
            ("send", "x", "x"),
            {"x": does("done", (0, "go")), "w": does("y"), "y": does("z", facts="g")},
            {("send", "go"): does("sent", (1, "m"), (2, "m"), facts="f"), ("x", "m"): does("w")},
            symmetric=(1, 2),
            past=(("sent", "f"), ("done", "f"), (2, "y", "f")),
            prop=NEVER_BOTH,
        ),
    ),
}


@pytest.mark.parametrize("name", MODELS)
def test_a_false_hint_is_refuted_and_the_hidden_violation_is_found(name, monkeypatch):
    prop, model = MODELS[name]
    found = check(model)
    assert found.result == ("dead end" if model.goal else "violated")
    assert prop in [refuted.failure.claim for refuted in found.refuted]
    ignore_failures_of(prop, monkeypatch)
    missed = check(model)
    assert (missed.result, missed.refuted) == ("exhausted", ())


def ignore_failures_of(prop, monkeypatch):
    """Make the checker ignore failures of this side condition."""
    init = Transitions.__init__

    class Filtered(list):
        def append(self, failure):
            if failure.claim != prop:
                super().append(failure)

        def __iadd__(self, failures):
            return super().__iadd__([one for one in failures if one.claim != prop])

    def filtered_init(self, *arguments, **more):
        init(self, *arguments, **more)
        self.failures = Filtered()

    monkeypatch.setattr(Transitions, "__init__", filtered_init)
    if prop == GOAL:
        monkeypatch.setattr("model_check.liveness.goals.asymmetric_state", lambda *_: None)
    for kind in MessageCheck, FactCheck:

        def others(self, *given, failures=kind.failures):
            return (failure for failure in failures(self, *given) if failure.claim != prop)

        monkeypatch.setattr(kind, "failures", others)


@pytest.mark.parametrize("by_message", [False, True])
def test_a_step_that_distinguishes_interchangeable_processes_refutes_the_symmetry(by_message):
    """The step has no symmetric counterpart, so the search would give one process both messages."""
    sends = [does("again", (1, "m")), does("sent", (2, "n"))]
    acts = {"send": sends[0], "again": sends[1]}
    gets = {("x", "m"): does("y"), ("y", "n"): does("bad")}
    if by_message:
        acts = {(3, "w"): does("w", (0, "go"))}
        gets |= {("send", "go"): sends[0], ("again", "go"): sends[1]}
    found = check(Small(("send", "x", "x", "w"), acts, gets, symmetric=(1, 2)))
    assert found.result == "exhausted"
    assert [one.failure.claim for one in found.refuted] == [STEP if by_message else ACTS]


def test_a_representative_that_is_not_idempotent_is_refuted():
    """On its own this hides no violation, but dropping messages would no longer be justified."""
    model = Small(("send", "x"), BOTH, representatives={("x", "m"): "n", ("x", "n"): "m"})
    (refuted,) = check(model).refuted
    assert refuted.failure.claim == "a representative is its own representative"


def test_a_hint_that_distinguishes_interchangeable_processes_is_refuted():
    """A true hint hides no violation, but the theorem of symmetry would no longer apply."""
    model = Small(("send", "x", "x"), TO_ALL, symmetric=(1, 2), obsolete=((2, "x", "m"),))
    assert [one.failure.claim for one in check(model).refuted] == [KEPT]


def test_a_hint_that_is_false_for_one_of_two_interchangeable_processes_hides_nothing():
    acts = {f"s{i}": does(f"t{i}", (i, "m")) for i in (1, 2)}
    acts |= {f"t{i}": does(f"u{i}", (i, "wake")) for i in (1, 2)}
    gets = {("x", "wake"): does("awake"), ("awake", "m"): does("bad")}
    model = Small(("s2", "x", "x"), acts, gets, symmetric=(1, 2), obsolete=((2, "x", "m"),))
    assert check(model).result == "violated"


class Unreduced(Small):
    """``Small`` with ``may_end`` overridden, which selects the unreduced search."""

    def may_end(self, states):
        return True


@pytest.mark.parametrize("kind", [Small, Unreduced])
def test_a_process_that_is_down_does_not_help_to_reach_a_goal(kind):
    goal = Goal(
        name="delivered",
        asked=lambda _: 1,
        reached=lambda states: 1 if "y" in states else None,
        down=(frozenset({0}),),
    )
    found = check(kind(("send", "x"), SEND, {("x", "m"): does("y")}, goal=goal))
    assert (found.result, found.trace.length) == ("dead end", 0)


@pytest.mark.parametrize("loses", [True, False])
def test_a_goal_may_rely_on_messages_that_cannot_be_lost(loses):
    goal = Goal(
        name="delivered",
        asked=lambda states: 1 if "sent" in states else None,
        reached=lambda states: 1 if "y" in states else None,
    )
    model = Unreduced(("send", "x", "idle"), SEND, {("x", "m"): does("y")}, goal=goal)
    # The sender's other channel is always lossy, which must not affect this one.
    model.channel = lambda source, target: Channel(loses=loses or target == 2, repeats=False)
    assert check(model).result == ("dead end" if loses else "exhausted")


def test_after_one_false_hint_the_others_are_verified_again():
    model = Small(
        ("send", "x", "x"),
        TO_ALL,
        {(2, "x", "m"): does("bad")},
        obsolete=(("x", "m"), ("bad", "m")),
        symmetric=(1, 2),
    )
    found = check(model)
    assert [refuted.failure.claim for refuted in found.refuted] == [OBSOLETE, STEP]
    assert found.result == "violated"


class Leaders(Small):
    """Any process can become a leader; its state contains its own ID."""

    def rename_state(self, renaming, state):
        return state[0], renaming[state[1]]


@pytest.mark.parametrize("wrong", [*itertools.permutations(range(3), 2)], ids=str)
def test_symmetry_of_a_property_is_verified_for_every_permutation(wrong):
    """Repeating one swap of two processes does not produce every order of three."""
    leader, other = wrong
    names = {word: [(word, process) for process in range(3)] for word in ("follows", "leads")}
    model = Leaders(
        tuple(names["follows"]),
        {names["follows"][p]: does(names["leads"][p]) for p in range(3)},
        prop=never(
            (AnyState(), AnyState()), lambda *s: s == (("leads", leader), ("follows", other))
        ),
        symmetric=(0, 1, 2),
    )
    found = check(model)
    assert (found.result, found.refuted[0].failure.claim) == ("violated", PROPERTY)


def test_the_past_fact_hint_is_verified_against_every_property():
    prop, given = MODELS["past, but a state conflicts with it"]
    model = replace(given)
    other = Property(name="other", over=(AnyFact(int), IS_READY), predicate=lambda *_: True)
    model.properties = lambda: [given.prop, other]
    found = check(model)
    assert (found.result, found.refuted[0].failure.claim) == ("violated", prop)


@pytest.mark.parametrize("wrong", ["x", "y"])
def test_all_where_sets_are_computed_separately_for_each_property(wrong):
    model = Small(("x", "x"), {"x": does("x", facts="f")})
    model.properties = lambda: [
        Property(
            name=f"nobody_in_{state}",
            over=(AnyFact(str), AllWhere(lambda _, other, state=state: other == state)),
            predicate=lambda _, who, state=state: not (who and state == wrong),
        )
        for state in ("x", "y")
    ]
    found = check(model)
    assert [t.property.name for t in found.properties if not t.holds] == (
        ["nobody_in_x"] if wrong == "x" else []
    )


MANY = range(129)
"""Enough messages or facts that two collide in the filter that compares states."""
SEND_MANY = {"send": does("sent", *((1, i) for i in MANY)), "y": does("z")}

CORNER_CASES = {
    **{
        f"runs that differ in a fact, {wrong} is wrong": Small(
            ("send", "x"),
            SEND_MANY,
            {("x", i): does("y", facts=(str(i),)) for i in MANY},
            prop=never((AnyFact(str), AnyState()), lambda *v, wrong=wrong: v == (str(wrong), "z")),
        )
        for wrong in (0, 128)
    },
    **{
        f"runs that differ in a reply, {wrong} is wrong": Small(
            ("send", "x"),
            SEND_MANY,
            {**{("x", i): does("y", (0, i)) for i in MANY}, ("sent", wrong): does("bad")},
        )
        for wrong in (0, 128)
    },
    "a send-only step sends to two processes": Small(
        ("send", "x", "y"),
        SEND,
        {("x", "m"): does("x", (0, "n"), (2, "n")), ("y", "n"): does("bad")},
    ),
    "a long chain of send-only steps": Small(
        ("send", "x"),
        SEND,
        {
            **{
                ("x", received): does("x", (0, reply))
                for received, reply in ("ma", "ub", "vc", "wd")
            },
            **{
                ("sent", received): does("sent", (1, reply))
                for received, reply in ("au", "bv", "cw")
            },
            ("sent", "d"): does("bad"),
        },
    ),
    **{
        f"process {states.index('y')} records a fact before anything happens": Small(
            tuple(states), {"y": does("y", facts="f")}, prop=NEVER_F
        )
        for states in ("yx", "xy")
    },
    "a message is answered if it arrives before another one": Small(
        ("send", "x"),
        BOTH,
        {("x", "m"): does("y"), ("x", "n"): does("x", (0, "o")), ("sent", "o"): does("bad")},
    ),
    "a fact, the state of the last process and a set": Small(
        ("send", "x"),
        FACT,
        {("x", "m"): does("ready")},
        prop=never((AnyFact(str), AnyState(), IS_READY), lambda _, s, who: s == "ready" and who),
    ),
    "a fact is past for one process, and not for another one": Small(
        ("send", "x", "z"),
        {"send": does("sent", (1, "m"), facts="fg")},
        {("x", "m"): does("y", (2, "n")), ("z", "n"): does("bad")},
        past=(*itertools.product(("sent", "y"), "fg"), ("z", "g"), ("bad", "g")),
        prop=never((AnyFact(str), AnyState()), lambda *v: v == ("f", "bad")),
    ),
    **{
        f"a cycle of send-only steps through process {first}": Small(
            ("send", "x", "y"),
            {"send": does("sent", (first, 0))},
            {
                **{("x", i): does("x", (4 - 2 * first, i + 1)) for i in range(8)},
                **{("y", i): does("y", (first - 1, i + 1)) for i in range(8)},
                **{("sent", i): does("sent", (first, i + 1)) for i in range(8)},
                ("sent", 8): does("bad"),
            },
        )
        for first in (1, 2)
    },
}


@pytest.mark.parametrize("name", CORNER_CASES)
def test_a_reduced_search_finds_the_violation_in_corner_cases(name):
    found = check(CORNER_CASES[name])
    assert (found.result, found.refuted) == ("violated", ())
