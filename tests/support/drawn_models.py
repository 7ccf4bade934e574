"""Small models that are drawn at random, with hints that are mostly right.

What a process does depends on its phase and on the kind of message that it gets. States, messages
and facts may also name a process, their *peer*, so that renaming has something to do.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from itertools import product

from model_check import (
    AllFacts,
    AllMessages,
    AllStates,
    AllWhere,
    AnyFact,
    AnyMessage,
    AnyState,
    AnyStep,
    Channel,
    Goal,
    Model,
    Outcome,
    Property,
    Refines,
    Sent,
)

PHASES, KINDS = (0, 1, 2), (0, 1)
SHAPES = (
    (AnyState,),
    (AnyState, AnyState),
    (AllStates,),
    (AnyFact,),
    (AnyFact, AnyFact),
    (AnyFact, AnyState),
    (AnyFact, AllWhere),
    (AnyFact, AnyState, AllWhere),
    (AnyStep,),
)


@dataclass(frozen=True)
class Value:
    """A process state, by its phase, or what is sent or recorded, by its kind."""

    look: object
    peer: int | None = None


@dataclass(frozen=True)
class Vote(Value):
    """A message or a fact of the first kind."""


@dataclass(frozen=True)
class Entry(Value):
    """One of the second kind."""


@dataclass(frozen=True)
class Rule:
    """What a step does."""

    phase: int
    peer: str = "kept"
    sends: int | None = None
    to_all: bool = False
    names: str = "nobody"
    """The peer of what is sent and recorded."""
    records: int | None = None
    fails: bool = False


class Drawn(Model):
    """A model that some bytes describe: each is a choice, and 0 is the simplest one."""

    def __init__(self, data):
        """Draw the rules, then what is claimed of them."""
        self.digits, self.is_honest = iter(data), True
        self.names = self.one_of([(0, 1, 2), (0, 1, 2), (0, False, 0.0), (1, True, 1.0)])
        """What phases and kinds are called: Python takes some for equal."""
        self.numbers = {repr(name): number for number, name in enumerate(self.names)}
        self.numbers["'act'"] = "act"
        self.processes = self.one_of([(0, 1), (0, 1), (0, 1, 2)])
        self.groups = self.one_of([(), (self.processes[-2:],), (self.processes,)])
        self.first = self.one_of([(0,), (0,), (1,), (0, 1)])
        self.rules = {key: self.drawn_rule(*key) for key in product(PHASES, ["act", *KINDS])}
        odd = self.is_wrong() and (self.processes[-1], *self.one_of([*self.rules]))
        self.odd = {odd: self.drawn_rule(*odd[1:])} if odd else {}
        """A step that one process takes in another way."""
        shapes = [self.one_of(SHAPES), self.one_of(SHAPES)]
        self.claims = [self.drawn_claim(f"{i}{n}", s) for i, s in enumerate(shapes) for n in "ab"]
        self.ranks = [self.one_of(PHASES) for _ in PHASES]
        self.draw_hints()
        self.goal = self.drawn_goal()

    def without(self, wrong):
        """Claim nothing that is wrong, so that a search goes on to the end."""
        self.claims = [claim for claim in self.claims if claim[0].name not in wrong]
        self.goal = None if self.goal.name in wrong else self.goal
        return self

    def one_of(self, options):
        """One of these, by the next byte."""
        return options[next(self.digits, 0) % len(options)]

    def of(self, value):
        """The phase of a state, or the kind of a message or a fact."""
        return self.numbers[repr(value.look)]

    def is_wrong(self):
        """Is this one of few models of which something is claimed that may be false?"""
        is_wrong = self.one_of(range(8)) == 7
        self.is_honest &= not is_wrong
        return is_wrong

    # --- What it does ---------------------------------------------------------------------------

    def drawn_rule(self, phase, cause):
        """What happens in a phase; ``None`` for nothing."""
        if self.one_of([True, True, phase == 0] if cause == "act" else [False, True, True]):
            return Rule(
                phase=self.one_of(
                    [min(phase + 1, 2), min(phase + 1, 2), phase, self.one_of(PHASES)]
                ),
                peer=self.one_of(["kept", "kept", "kept", "self", "source"]),
                sends=self.one_of([0, None, 1]),
                to_all=self.one_of([False, True]),
                names=self.one_of(["nobody", "nobody", "nobody", "self", "peer"]),
                records=self.one_of([None, 0, None, 1]),
                fails=self.one_of(range(128)) == 127,
            )
        return None

    def rule(self, process, state, cause):
        """The rule for a process in this state."""
        phase = self.of(state)
        return self.odd.get((process, phase, cause), self.rules[phase, cause])

    def initial_states(self):
        """All are alike but the first one."""
        first, *others = (Value(self.names[0]) for _ in self.processes)
        return [(replace(first, look=self.names[phase]), *others) for phase in self.first]

    def actions(self, process, state):
        """One, in some phases."""
        return ["act"] if self.rule(process, state, "act") else []

    def act(self, process, state, action):
        """What the rule says."""
        return self.step(process, state, "act", None, None)

    def deliver(self, process, state, source, message):
        """What the rule says."""
        return self.step(process, state, self.of(message), source, message.peer)

    def step(self, process, state, cause, source, told):
        """What the rule says."""
        rule = self.rule(process, state, cause)
        if rule is None:
            return Outcome(state=state)
        if rule.fails:
            raise ZeroDivisionError("it fails")
        named = {"kept": state.peer, "self": process, "source": source, "nobody": None}
        peer, names = named[rule.peer], {**named, "peer": told}[rule.names]
        others = [p for p in self.processes if p != process]
        to = others if rule.to_all or source is None else [source]
        sends, records = [
            () if kind is None else ((Vote, Entry)[kind](self.names[kind], names),)
            for kind in (rule.sends, rule.records)
        ]
        return Outcome(
            state=Value(self.names[rule.phase], peer),
            sends=tuple(product(to, sends)),
            facts=records,
            step=(
                replace(state, peer=process),
                Value(cause if cause == "act" else self.names[cause]),
            ),
        )

    # --- What is claimed ------------------------------------------------------------------------

    def drawn_claim(self, name, shape):
        """A property that is false of one look of its values, if that is ever seen."""
        looks = {
            AnyState: (2, 1, 2, 1, 0),
            AnyFact: (1, 0),
            AllWhere: (2, 1, 3, 0),
            AllStates: (2, 3, 2, 1),
        }
        target = [self.one_of(looks.get(kind, (1, 2, 0))) for kind in shape]
        target += [self.one_of(["act", *KINDS])] * (shape == (AnyStep,))
        self.is_honest &= shape != (AnyStep,)  # steps that do the same may be told apart
        vain, peers = self.one_of([None, 0, 1]), self.one_of([None, None, 1, 2])
        odd, where = self.is_wrong() and self.processes[-1], self.one_of(PHASES)
        kind = self.one_of([Value, Vote, Entry])
        make = {
            AnyState: AnyState,
            AllStates: AllStates,
            AnyStep: AnyStep,
            AnyFact: lambda: AnyFact(kind),
            AllWhere: lambda: AllWhere(lambda value, state: self.of(state) == where),
        }

        def predicate(*values):
            flat = values[0] if isinstance(values[0], tuple) else values
            named = {value.peer for value in flat if isinstance(value, Value)}
            if flat is not values:
                seen = [sum(self.of(value) == where for value in flat)]
            else:
                seen = [len(v) if isinstance(v, frozenset) else self.of(v) for v in values]
            if seen[0] == vain:
                return None
            is_meant = peers in (None, len(named)) and (odd is False or odd in named)
            return not (seen == target and is_meant)

        over = tuple(make[kind]() for kind in shape)
        return Property(name=name, over=over, predicate=predicate), target

    def properties(self):
        """As drawn."""
        return [claim for claim, _ in self.claims]

    def drawn_goal(self):
        """Some process must be able to come to a phase."""
        asks, reached = self.one_of([None, 0, 1, 2]), self.one_of(PHASES)
        allows = self.one_of([True, True, False])
        nobody, anybody = (frozenset(),), tuple(frozenset({p}) for p in self.processes)

        def is_in(phase, states):
            return True if any(s and self.of(s) == phase for s in states) else None

        return Goal(
            name="comes_there",
            allows=lambda _: allows,
            asked=partial(is_in, asks),
            reached=partial(is_in, reached),
            down=self.one_of([nobody, nobody, (*nobody, *anybody), anybody[-1:]]),
        )

    def goals(self):
        """As drawn."""
        return [self.goal] if self.goal else []

    # --- Hints: what is true of the rules, but for a mistake in some models ---------------------

    def versions(self, phase, cause):
        """The rules of all processes."""
        odd = [rule for (_, *key), rule in self.odd.items() if key == [phase, cause]]
        return [self.rules[phase, cause], *odd]

    def draw_hints(self):
        """Work out what is obsolete, alike and past, and draw mistakes."""
        steps = [(p, r) for p, cause in self.rules for r in self.versions(p, cause) if r]
        later = {phase: {phase} for phase in PHASES}
        for _ in PHASES:
            for phase, rule in steps:
                for known in later.values():
                    known |= {rule.phase} if phase in known else set()

        def is_obsolete(phase, kind):
            return all({*self.versions(p, kind)} <= {None, Rule(p)} for p in later[phase])

        def is_alike(phase, kind):
            return all(self.versions(p, kind) == self.versions(p, 0) for p in later[phase])

        def is_past(phase, fact):
            recorded = {rule.records for p, rule in steps if p in later[phase]}
            clashing = [
                isinstance(claim.over[-1], AllWhere)
                or (len(target) == 2 and target[0] == fact and target[1] in later[phase] | recorded)
                or (len(target) == 2 and target[1] == fact and target[0] in recorded)
                for claim, target in self.claims
                if isinstance(claim.over[0], AnyFact)
            ]
            return not any(clashing)

        hints = [is_obsolete, is_alike, is_past]
        self.obsolete, self.alike, self.past = (
            {key for key in product(PHASES, KINDS) if is_true(*key)} for is_true in hints
        )
        if self.is_wrong():
            wrong = self.one_of([self.obsolete, self.alike, self.past])
            wrong ^= {(self.one_of(PHASES), self.one_of(KINDS))}

    def is_obsolete(self, process, state, source, message):
        """As drawn."""
        return (self.of(state), self.of(message)) in self.obsolete

    def representative(self, process, state, source, message):
        """A message of the first kind, if it does the same."""
        is_alike = (self.of(state), self.of(message)) in self.alike
        return Vote(self.names[0], message.peer) if is_alike else message

    def is_past(self, process, state, fact):
        """As drawn."""
        return (self.of(state), self.of(fact)) in self.past

    def rank(self, process, state):
        """As drawn."""
        return self.ranks[self.of(state)]

    def interchangeable(self):
        """As drawn: it is so unless a process has a rule of its own."""
        return self.groups

    def rename_state(self, renaming, value):
        """Rename its peer."""
        return replace(value, peer=renaming.get(value.peer))

    rename_message = rename_fact = rename_state


class Promising(Drawn):
    """The same with promises of the network, and runs that may not end anywhere."""

    def __init__(self, data):
        """Draw the promises first."""
        self.digits = iter(data)
        few = [False, True]
        self.way = Channel(
            in_order=self.one_of(few),
            loses=self.one_of(few),
            repeats=self.one_of(few),
            capacity=self.one_of([None, 1, 2]),
        )
        self.ends = self.one_of([None, 0, 1, 2])
        super().__init__(bytes(self.digits))

    def channel(self, source, target):
        """One way keeps its promises."""
        return self.way if source == 0 else Channel()

    def may_end(self, states):
        """If some process is in this phase."""
        return self.ends is None or any(self.of(state) == self.ends for state in states)

    def without(self, wrong):
        """Runs may end anywhere, too, if they do."""
        self.ends = None if "no_deadlock" in wrong else self.ends
        return super().without(wrong)


class Defined(Drawn):
    """The same model, searched by definition."""

    def channel(self, source, target):
        """Anything may happen, as in a model that does not say."""
        return Channel()


class Simpler(Model):
    """One process that goes from number to number, by some of all steps."""

    processes = (0,)

    def __init__(self, steps):
        self.steps = steps

    def initial_states(self):
        return [(0,), (1,)]

    def actions(self, process, state):
        return ["on"]

    def act(self, process, state, action):
        return [Outcome(state=after) for before, after in self.steps if before == state]


def wider(kind):
    """Models of a kind whose steps have several outcomes or none, with claims of any shape."""

    class Wider(kind):
        def __init__(self, data):
            self.digits = iter(data)
            keys = [*product(PHASES, ["act", *KINDS])]
            self.more = {key: self.one_of([1, 1, 2, 2, 1, 0]) for key in keys}
            """How many outcomes a step has."""
            claims = [self.wide_claim(name) for name in "xy"]
            super().__init__(bytes(self.digits))
            self.claims += [(claim, []) for claim in claims]
            self.is_honest = False  # the hints know nothing of this

        def step(self, process, state, cause, source, told):
            phase = self.of(state)
            other = replace(state, look=self.names[(phase + 1) % 3])
            outcomes = [kind.step(self, process, s, cause, source, told) for s in (state, other)]
            return outcomes[: self.more[phase, cause]]

        def wide_claim(self, name):
            """It is false if what it sees adds up to a certain number."""
            if self.one_of(range(8)) == 7:
                steps = [step for step in product(range(7), repeat=2) if self.one_of([1, 1, 1, 0])]
                return Refines(name=name, model=Simpler(steps), mapping=lambda s: (self.weigh(s),))
            of = self.one_of([Value, Vote, Entry])
            one = [AnyState(), AnyFact(of), AnyState(), AnyFact(), AnyMessage(of)]
            every = [*one, *one[:4], AllStates(), AllStates(), AllFacts(of), AllMessages(of)]
            over = [self.one_of(every) for _ in range(self.one_of([1, 2, 2, 3]))]
            if over[-1] in one and self.one_of([False, False, True]):
                over.append(AllWhere(lambda value, state: self.weigh(value) <= self.of(state)))
            wrong = self.one_of(range(2, 12))

            def predicate(*values):
                return sum(i * self.weigh(v) for i, v in enumerate(values, 1)) != wrong

            return Property(name=name, over=tuple(over), predicate=predicate)

        def weigh(self, value):
            match value:
                case Value():
                    return self.of(value)
                case Sent():
                    return self.of(value.message) + value.target
                case frozenset():
                    return len(value)
            return sum(map(self.weigh, value)) + len(value) * (type(value[:1] and value[0]) is Sent)

    return Wider
