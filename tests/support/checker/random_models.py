"""Small random models for Hypothesis. A model prints as the expression that builds it.

A process is in one of three phases. A table of rules gives the outcomes of each action and each
kind of message in each phase. States, messages and facts may also name a process, their *peer*, so
that symmetry reduction has something to permute. The hints for the reductions are derived from the
rules, and are wrong on purpose in some models.
"""

from dataclasses import MISSING, dataclass, field, fields, replace
from functools import cached_property, partial
from itertools import permutations, product

from hypothesis import strategies as st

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
    Eventually,
    Goal,
    Model,
    Outcome,
    Property,
    Refines,
    Sent,
    Shared,
    StepGroup,
    Threads,
    Witness,
)

PHASES, KINDS, ACTIONS = (0, 1, 2), (0, 1), ("a", "b")


@dataclass(frozen=True)
class Value:
    """A process state, labelled with its phase, or a message or fact, labelled with its kind."""

    label: object
    peer: int | None = None


@dataclass(frozen=True)
class Vote(Value):
    """A message or fact of kind 0."""


@dataclass(frozen=True)
class Entry(Value):
    """A message or fact of kind 1."""


TYPES = {"Value": Value, "Vote": Vote, "Entry": Entry}
QUANTIFIERS = {q.__name__: q for q in (AnyFact, AllFacts, AnyMessage, AllMessages)}


class Printable:
    """A dataclass whose ``repr`` leaves out the defaults."""

    def arguments(self):
        """Yield the name and value of each field that differs from its default."""
        for f in fields(self):
            default = f.default if f.default_factory is MISSING else f.default_factory()
            if repr(getattr(self, f.name)) != repr(default):
                yield f.name, getattr(self, f.name)

    def __repr__(self):
        return f"{type(self).__name__}({', '.join(f'{k}={v!r}' for k, v in self.arguments())})"

    def _repr_pretty_(self, printer, cycle):
        """Make Hypothesis print the ``repr``."""
        printer.text(repr(self))


record = partial(dataclass, frozen=True, repr=False)


@record
class Rule(Printable):
    """One outcome of a step."""

    phase: int
    peer: str = "kept"
    sends: tuple[int, ...] = ()
    """Kinds of messages: to the sender of the message, or from an action to all others."""
    to_all: bool = False
    names: str = "nobody"
    """The peer of the messages and facts."""
    records: tuple[int, ...] = ()
    raises: bool = False


# --- Properties -----------------------------------------------------------------------------------


@record
class Forbids(Printable):
    """An invariant or action property that is false of one pattern of phases, kinds or counts."""

    name: str
    over: tuple[str, ...]
    pattern: tuple
    counts: int = 0
    """The phase whose processes ``AllStates`` and ``AllWhere`` count."""
    vacuous_for: int | None = None
    peers: int | None = None
    """The number of different peers that the values must name."""
    only_for: int | None = None
    """A process that the values must name, which breaks symmetry."""

    def build(self, model):
        """Return the property."""

        def predicate(*values):
            flat = values[0] if isinstance(values[0], tuple) else values
            named = {value.peer for value in flat if isinstance(value, Value)}
            if flat is not values:
                seen = [sum(model.index(value) == self.counts for value in flat)]
            else:
                seen = [len(v) if isinstance(v, frozenset) else model.index(v) for v in values]
            if seen[0] == self.vacuous_for:
                return None
            is_named = self.only_for is None or self.only_for in named
            return not (seen == [*self.pattern] and self.peers in (None, len(named)) and is_named)

        over = quantifiers(self.over, lambda _, state: model.index(state) == self.counts)
        return Property(name=self.name, over=over, predicate=predicate)


@record
class SumIsNot(Printable):
    """An invariant over any quantifiers: the measures of its arguments do not add up to a total."""

    name: str
    over: tuple[str, ...]
    total: int

    def build(self, model):
        """Return the property."""

        def predicate(*values):
            return sum(i * model.measure(v) for i, v in enumerate(values, 1)) != self.total

        over = quantifiers(self.over, lambda v, state: model.measure(v) <= model.index(state))
        return Property(name=self.name, over=over, predicate=predicate)


@record
class RefinesCounters(Printable):
    """A refinement of counters, each of which is the sum of the phases of some processes."""

    name: str
    sums: tuple[tuple[int, ...], ...]
    forbidden: tuple[tuple[int, int], ...] = ()

    def build(self, model):
        """Return the property."""

        def mapping(states):
            return tuple(sum(model.index(states[p]) for p in some) for some in self.sums)

        abstract = Counters(len(self.sums), self.forbidden)
        return Refines(name=self.name, model=abstract, mapping=mapping)


class Counters(Model):
    """Counters that start at 0 or 1, and can make any change that is not forbidden."""

    def __init__(self, size, forbidden):
        self.processes, self.forbidden = tuple(range(size)), forbidden

    def initial_states(self):
        return [*product((0, 1), repeat=len(self.processes))]

    def actions(self, process, state):
        return ["change"]

    def act(self, process, state, action):
        return [Outcome(state=to) for to in range(7) if (state, to) not in self.forbidden]


def quantifiers(names, relation):
    """Return the quantifiers for names such as "AnyState" and "AnyFact Vote"."""
    plain = {"AnyState": AnyState(), "AllStates": AllStates(), "AnyStep": AnyStep()}
    plain["AllWhere"] = AllWhere(relation)
    words = [name.split() for name in names]
    return tuple(QUANTIFIERS[q](TYPES[of[0]]) if of else plain[q] for q, *of in words)


@record
class CanReach(Printable):
    """A goal: when some process is in one phase, some process can get to another."""

    asked: int | None
    reached: int
    may_act: bool = True
    down: tuple[tuple[int, ...], ...] = ((),)
    name: str = "can_reach"

    def build(self, model):
        """Return the goal."""

        def is_in(phase, states):
            return any(state and model.index(state) == phase for state in states) or None

        return Goal(
            name=self.name,
            allows=lambda _: self.may_act,
            asked=partial(is_in, self.asked),
            reached=partial(is_in, self.reached),
            down=tuple(map(frozenset, self.down)),
        )


@record
class Group(Printable):
    """A group of steps that share one fairness assumption."""

    actions: str = "ab"
    messages: tuple[int, ...] = ()
    processes: tuple[int, ...] | None = None
    per: str | None = None
    """As in ``StepGroup``, or "name" for one group for each action, over all processes."""

    def build(self, model):
        """Return the ``StepGroup``."""
        return StepGroup(
            actions=lambda action: getattr(action, "choice", action) in self.actions,
            messages=lambda sent: model.index(sent.message) in self.messages,
            processes=self.processes,
            per=(lambda _, what: repr(what)) if self.per == "name" else self.per,
        )


@record
class LeadsTo(Printable):
    """A liveness property between two sets of tuples of phases; no ``asked`` means all."""

    reached: tuple[tuple[int, ...], ...]
    asked: tuple[tuple[int, ...], ...] = ()
    fair: tuple[Group | str, ...] = ()
    """A string stands for the function that selects the actions in it."""
    strongly_fair: tuple[Group | str, ...] = ()
    fair_channels: bool = True
    for_good: bool = False
    once: bool = False
    down: tuple[int, ...] = ()
    also_reached_by: str | None = None
    """"silence" if no message is in flight, or "fact" if one is recorded."""
    name: str = "leads_to"

    def build(self, model):
        """Return the property."""

        def reached(states, *more):
            is_also = bool(more) and bool(more[0]) == (self.also_reached_by == "fact")
            return is_also or model.phases(states) in self.reached

        def groups(given):
            return [
                g.build(model) if type(g) is Group else Group(g).build(model).actions for g in given
            ]

        more = {None: (), "silence": (AllMessages(),), "fact": (AllFacts(),)}
        return Eventually(
            name=self.name,
            over=(AllStates(), *more[self.also_reached_by]),
            asked=lambda states, *_: not self.asked or model.phases(states) in self.asked,
            reached=reached,
            fair=groups(self.fair),
            strongly_fair=groups(self.strongly_fair),
            fair_channels=self.fair_channels,
            for_good=self.for_good,
            once=self.once,
            down=(frozenset(self.down),),
        )


# --- Models ---------------------------------------------------------------------------------------


@dataclass(repr=False, eq=False, kw_only=True)
class RandomModel(Printable, Model):
    """A model on the default network, which the reductions apply to."""

    processes: tuple[int, ...] = (0, 1)
    initial: tuple[tuple[int, ...], ...] = ((0, 0),)
    rules: dict = field(default_factory=dict)
    """Outcomes by (phase, action or kind), or for one process by (process, phase, action or kind).

    Without an entry an action is disabled and a message ignored; without outcomes both wait.
    """
    invariants: tuple = ()
    goal: CanReach | LeadsTo | None = None
    labels: tuple = PHASES
    """The values that represent phases and kinds; in some models they compare equal."""
    symmetric: tuple[int, ...] = ()
    ranks: tuple[int, ...] = (0, 0, 0)
    wrong_hint: tuple[str, int, int] | None = None
    """The hint, phase and kind for which the model gives the wrong answer."""

    def __repr__(self):
        lines = []
        for name, value in self.arguments():
            if isinstance(value, dict):
                lines += [f"{name}={{", *(f"    {k}: {v!r}," for k, v in value.items()), "},"]
            elif name == "invariants":
                lines += [f"{name}=(", *(f"    {one}," for one in value), "),"]
            else:
                lines.append(f"{name}={value!r},")
        return "\n    ".join([f"{type(self).__name__}(", *lines]) + "\n)"

    def without(self, names):
        """Return the model without these properties, so that a search runs to the end."""
        invariants = tuple(one for one in self.invariants if one.name not in names)
        goal = None if self.goal and self.goal.name in names else self.goal
        return replace(self, invariants=invariants, goal=goal)

    @cached_property
    def _indices(self):
        return {repr(label): i for i, label in enumerate(self.labels)} | {"'a'": "a", "'b'": "b"}

    def index(self, value):
        """Return the phase of a state, or the kind of a message or fact."""
        return self._indices[repr(value.label)]

    def phases(self, states):
        """Return the phase of each process; 0 if it is down."""
        return tuple(self.index(state) if state else 0 for state in states)

    def measure(self, value):
        """Return a number for any argument of a predicate."""
        match value:
            case Value():
                return self.index(value)
            case Sent():
                return self.index(value.message) + value.target
            case frozenset():
                return len(value)
        return sum(self.measure(one) + isinstance(one, Sent) for one in value)

    def rules_for(self, process, phase, cause):
        """Return the outcomes of an action or a message, or ``None``."""
        return self.rules.get((process, phase, cause), self.rules.get((phase, cause)))

    def initial_states(self):
        return [tuple(Value(self.labels[phase]) for phase in phases) for phases in self.initial]

    def actions(self, process, state):
        return [a for a in ACTIONS if self.rules_for(process, self.index(state), a) is not None]

    def act(self, process, state, action):
        rules = self.rules_for(process, self.index(state), action)
        return [self._apply(rule, process, state, None, Value(action)) for rule in rules]

    def deliver(self, process, state, source, message):
        rules = self.rules_for(process, self.index(state), self.index(message))
        if rules is None:
            return Outcome(state=state)
        return [self._apply(rule, process, state, source, message) for rule in rules]

    def _apply(self, rule, process, state, source, cause):
        if rule.raises:
            raise ZeroDivisionError("the rule raises")
        peers = {"kept": state.peer, "self": process, "source": source, "peer": cause.peer}
        others = [p for p in self.processes if p != process]
        sends, facts = (
            [(Vote, Entry)[kind](self.labels[kind], peers.get(rule.names)) for kind in kinds]
            for kinds in (rule.sends, rule.records)
        )
        return Outcome(
            state=Value(self.labels[rule.phase], peers[rule.peer]),
            sends=tuple(product(others if rule.to_all or source is None else [source], sends)),
            facts=tuple(facts),
            step=(replace(state, peer=process), Value(cause.label)),
        )

    def properties(self):
        return [one.build(self) for one in self.invariants]

    def goals(self):
        return [self.goal.build(self)] if self.goal else []

    # --- Hints for the reductions ---------------------------------------------------------------

    @property
    def has_exact_hints(self):
        """Return whether all hints are true, so that a counterexample must be a shortest one."""
        return (
            not self.wrong_hint
            and all(len(key) == 2 for key in self.rules)
            and all(
                # Steps with the same effect may differ for an action property.
                isinstance(one, Forbids) and one.only_for is None and one.over != ("AnyStep",)
                for one in self.invariants
            )
        )

    @cached_property
    def _hints(self):
        """Return the (hint, phase, kind) for which the answer is yes."""
        steps = [(key[-2], rule) for key, rules in self.rules.items() for rule in rules]
        found = set()
        for phase, kind in product(PHASES, KINDS):
            later = {phase}
            for _ in PHASES:
                later |= {rule.phase for before, rule in steps if before in later}
            cases = [*product(self.processes, later)]
            if all(self.rules_for(*case, kind) in (None, (Rule(case[1]),)) for case in cases):
                found.add(("obsolete", phase, kind))
            if all(self.rules_for(*case, kind) == self.rules_for(*case, 0) for case in cases):
                found.add(("representative", phase, kind))
            recorded = {fact for before, rule in steps if before in later for fact in rule.records}
            if not any(may_violate(one, kind, later, recorded) for one in self.invariants):
                found.add(("past", phase, kind))
        return found ^ {self.wrong_hint}

    def is_obsolete(self, process, state, source, message):
        return ("obsolete", self.index(state), self.index(message)) in self._hints

    def representative(self, process, state, source, message):
        is_merged = ("representative", self.index(state), self.index(message)) in self._hints
        return Vote(self.labels[0], message.peer) if is_merged else message

    def is_past(self, process, state, fact):
        return ("past", self.index(state), self.index(fact)) in self._hints

    def rank(self, process, state):
        return self.ranks[self.index(state)]

    def interchangeable(self):
        return [self.symmetric] if self.symmetric else []

    def rename_state(self, renaming, value):
        return replace(value, peer=renaming.get(value.peer))

    rename_message = rename_fact = rename_state


def may_violate(invariant, fact, phases, recorded):
    """Return whether a fact can violate an invariant with these future phases and facts."""
    if not isinstance(invariant, Forbids) or not invariant.over[0].startswith("AnyFact"):
        return False
    if invariant.over[-1] == "AllWhere":
        return True
    pairs = {*product([fact], phases | recorded), *product(recorded, [fact])}
    return invariant.pattern in pairs


@dataclass(repr=False, eq=False, kw_only=True)
class ChannelModel(RandomModel):
    """A model that defines its channels and where runs may end; it is searched unreduced."""

    channels: dict = field(default_factory=dict)
    ends_in: int | None = None
    """The phase that some process must be in when a run ends."""
    in_flight: tuple[tuple[int, int, int], ...] = ()
    """Sender, receiver and kind of the initial messages."""
    most_in_flight: int = 1000

    def initial_messages(self, states):
        return [(*link, (Vote, Entry)[kind](self.labels[kind])) for *link, kind in self.in_flight]

    def state_constraint(self, states, messages):
        return len(messages) <= self.most_in_flight

    def channel(self, source, target):
        return self.channels.get((source, target), Channel())

    def may_end(self, states):
        return self.ends_in is None or self.ends_in in map(self.index, states)

    def without(self, names):
        ends_in = None if "no_deadlock" in names else self.ends_in
        return replace(super().without(names), ends_in=ends_in)


@dataclass(repr=False, eq=False)
class ThreadModel(Printable, Threads):
    """Two threads in phases, and a shared number."""

    rules: dict
    """The next phase and number, by thread, phase, number and choice."""
    goal: LeadsTo

    __repr__ = RandomModel.__repr__

    def phases(self, states):
        """Return the phases of the threads, and the number."""
        return (*states[0].threads, states[0].memory)

    def begin(self):
        return [Shared((0, 0), 0)]

    def choices(self, thread, own, memory):
        return [choice for choice in ACTIONS if (thread, own, memory, choice) in self.rules]

    def step(self, thread, own, memory, choice):
        return self.rules[thread, own, memory, choice]

    def goals(self):
        return [self.goal.build(self)]


def unreduced(model):
    """Return the same model with the default channels spelled out."""
    return ChannelModel(**dict(model.arguments()))


@dataclass(repr=False, eq=False, kw_only=True)
class Crowd(Printable, Model):
    """Interchangeable processes that each take one step; a predicate singles out some of them.

    It is false, or as a witness true, on just one member of an orbit. With many processes,
    few renamings of a state lead to that member.
    """

    size: int
    over: tuple[str, ...]
    chosen: tuple[int, ...]
    """Some distinct processes, which the predicate is about."""
    role: str = "property"
    """Or "witness", or "goal", for which ``over`` is ignored."""
    colours: int = 1
    """The number of states that the step of a process may lead to."""
    asleep: tuple[int, ...] = ()
    """Processes that start in a state without steps, so that the initial state is asymmetric."""

    def __post_init__(self):
        self.processes = tuple(range(self.size))

    def initial_states(self):
        return [tuple(Value(-1 if p in self.asleep else 0, p) for p in self.processes)]

    def actions(self, process, state):
        return range(1, self.colours + 1) if state.label == 0 else []

    def act(self, process, state, action):
        after = Value(action, process)
        has_facts = any(name.startswith("AnyFact") for name in self.over)
        return Outcome(state=after, facts=(after,) * has_facts, step=(after,))

    def interchangeable(self):
        return [self.processes]

    def rename_state(self, renaming, value):
        return replace(value, peer=renaming[value.peer])

    rename_fact = rename_state

    def _is_special(self, *values):
        """Return whether just the chosen processes have taken their last possible step."""
        singles = [value for value in values if isinstance(value, Value)]
        for value in values:
            if isinstance(value, tuple):
                value = frozenset(p for p, s in enumerate(value) if s.label == self.colours)
            if isinstance(value, frozenset) and value != {*self.chosen}:
                return False
        return singles == [Value(self.colours, p) for p in self.chosen[: len(singles)]]

    def _stated(self, kind, predicate):
        over = quantifiers(self.over, lambda _, state: state.label == self.colours)
        return [kind(name="special", over=over, predicate=predicate)]

    def properties(self):
        if self.role != "property":
            return []
        return self._stated(Property, lambda *values: not self._is_special(*values))

    def witnesses(self):
        return self._stated(Witness, self._is_special) if self.role == "witness" else []

    def goals(self):
        goal = Goal(name="special", asked=self._is_special, reached=lambda _: False)
        return [goal] if self.role == "goal" else []

    @property
    def is_reachable(self):
        """Return whether some run reaches the values that the predicate singles out."""
        is_of_all = self.role == "goal" or {"AllStates", "AllWhere"} & {*self.over}
        return {*self.asleep}.isdisjoint(self.chosen[: None if is_of_all else len(self.over)])


# --- Strategies -----------------------------------------------------------------------------------


SHAPES = (
    ("AnyState",),
    ("AnyState", "AnyState"),
    ("AllStates",),
    ("AnyFact",),
    ("AnyFact", "AnyFact"),
    ("AnyFact", "AnyState"),
    ("AnyFact", "AllWhere"),
    ("AnyFact", "AnyState", "AllWhere"),
    ("AnyStep",),
)


class Draw:
    """Draws the parts of a model. The first option is the simplest; repeats give weight.

    Each choice takes one byte of a single draw. With a draw for each choice, most examples that
    Hypothesis generates are small mutations of earlier ones.
    """

    def __init__(self, draw):
        self.choices = iter(draw(st.binary(min_size=320, max_size=320)))

    def one_of(self, *options):
        """Draw one of the options."""
        return options[next(self.choices) % len(options)]

    def rarely(self, one_in=8):
        """Draw True in few cases."""
        return self.one_of(*range(one_in)) == one_in - 1

    def some_of(self, options, most):
        """Draw up to ``most`` of the options."""
        options = [*options]
        drawn = (self.one_of(*options) for _ in range(self.one_of(*range(most + 1))))
        return tuple(sorted(set(drawn)))

    def initial(self, processes):
        """Draw one to three initial states; in most of them all but process 0 start in phase 0."""
        rest = (0,) * (len(processes) - 1)
        usual = [(first, *rest) for first in self.one_of((0,), (0,), (1,), (0, 1))]
        return (*usual, *self.some_of(product(PHASES, repeat=len(processes)), self.rarely(3)))

    def channel(self, *capacities):
        """Draw a channel."""
        flags = {name: self.one_of(False, True) for name in ("in_order", "loses", "repeats")}
        return Channel(capacity=self.one_of(*capacities), **flags)

    def rule(self, phase):
        """Draw an outcome that tends to advance the phase."""
        onwards = min(phase + 1, 2)
        return Rule(
            phase=self.one_of(onwards, onwards, onwards, phase, phase, *PHASES),
            peer=self.one_of("kept", "kept", "kept", "self", "source"),
            sends=self.one_of(*[(), (0,), (1,)] * 4, (0, 1), (1, 1)),
            to_all=self.one_of(False, True),
            names=self.one_of("nobody", "nobody", "nobody", "self", "peer"),
            records=self.one_of((), (0,), (), (1,)),
            raises=self.rarely(100),
        )

    def forbids(self, name, over, processes):
        """Draw a property that the hints take into account."""
        likely = {"AnyState": (2, 1, 2, 1, 0), "AllWhere": (2, 1, 3, 0), "AllStates": (2, 3, 2, 1)}
        likely |= {"AnyFact": (1, 0), "AnyStep": (1, 2, 0)}
        pattern = [self.one_of(*likely[quantifier]) for quantifier in over]
        pattern += [self.one_of("a", *KINDS)] if over == ("AnyStep",) else []
        of = self.one_of(*TYPES)
        return Forbids(
            name,
            tuple(f"{q} {of}" if q == "AnyFact" else q for q in over),
            tuple(pattern),
            counts=self.one_of(*PHASES),
            vacuous_for=self.one_of(None, 0, 1),
            peers=self.one_of(None, None, 1, 2),
            only_for=processes[-1] if self.rarely(16) else None,
        )

    def refinement(self, name, processes):
        """Draw a refinement of one counter, of two disjoint ones, or of two that overlap."""
        sums = self.one_of((processes,), (processes, (0,)), ((0,), processes[1:]))
        return RefinesCounters(name, sums, self.some_of(product(range(4), repeat=2), 3))

    def any_property(self, name, processes):
        """Draw a refinement, or an invariant over any quantifiers."""
        if self.rarely():
            return self.refinement(name, processes)
        of = self.one_of(*TYPES)
        one = ["AnyState", f"AnyFact {of}", "AnyState", "AnyFact Value", f"AnyMessage {of}"]
        every = [*one, *one[:4], "AllStates", "AllStates", f"AllFacts {of}", f"AllMessages {of}"]
        over = [self.one_of(*every) for _ in range(self.one_of(1, 2, 2, 3))]
        over += ["AllWhere"] * (over[-1] in one and self.rarely(3))
        return SumIsNot(name, tuple(over), self.one_of(*range(2, 12)))

    def groups(self, *counts):
        """Draw some fairness assumptions."""
        return tuple(
            self.one_of("ab", "ab", "a", None, None, None)
            or Group(
                actions=self.one_of("ab", "ab", "a", ""),
                messages=self.one_of((), (), KINDS, (0,)),
                processes=self.one_of(None, None, (0,), (1,)),
                per=self.one_of(None, "process", "action", "name"),
            )
            for _ in range(self.one_of(*counts))
        )

    def leads_to(self, tuples):
        """Draw a liveness property over these tuples of phases."""
        density = self.one_of(2, 2, 4)
        return LeadsTo(
            reached=tuple(one for one in tuples if self.rarely(density)),
            asked=self.some_of(tuples, 3),
            fair=self.groups(1, 1, 2, 0),
            strongly_fair=self.groups(0, 1, 1),
            for_good=self.rarely(4),
            once=self.rarely(4),
        )

    def safety_model(self, with_channels, is_general):
        """Draw a model for ``safety_models``."""
        processes = self.one_of((0, 1), (0, 1), (0, 1, 2))
        keys = [
            (phase, cause)
            for phase, cause in product(PHASES, ("a", *KINDS))
            if (phase, cause) == (0, "a") or self.one_of(False, True, True)
        ]
        if self.rarely():
            keys.append((processes[-1], *self.one_of(*keys)))
        outcomes = (1, 1, 2, 2, 1, 0) if is_general else (1,)
        rules = {
            key: tuple(self.rule(key[-2]) for _ in range(self.one_of(*outcomes))) for key in keys
        }
        shapes = [self.one_of(*SHAPES) for _ in range(self.one_of(0, 2, 2, 1) if is_general else 2)]
        invariants = [
            self.forbids(f"{name}{i}", shape, processes)
            for i, shape in enumerate(shapes)
            for name in "pq"
        ]
        invariants += [self.any_property(name, processes) for name in "xy" if is_general]
        anyone = [(process,) for process in processes]
        hints = product(("obsolete", "representative", "past"), PHASES, KINDS)
        model = RandomModel(
            processes=processes,
            initial=self.initial(processes),
            rules=rules,
            invariants=tuple(invariants),
            goal=CanReach(
                asked=self.one_of(None, *PHASES),
                reached=self.one_of(*PHASES),
                may_act=self.one_of(True, True, False),
                down=self.one_of(((),), ((),), ((), *anyone), (anyone[-1],)),
            ),
            labels=self.one_of(PHASES, PHASES, (0, False, 0.0), (1, True, 1.0)),
            symmetric=self.one_of((), processes[-2:], processes),
            ranks=tuple(self.one_of(*PHASES) for _ in PHASES),
            wrong_hint=self.one_of(*hints) if self.rarely() else None,
        )
        if not with_channels:
            return model
        links = [
            link
            for link in permutations(processes, 2)
            if link == (0, 1) or self.one_of(False, True)
        ]
        channels = {link: self.channel(1, 1, 2, 2, None, 3) for link in links}
        in_flight = self.some_of([(0, 1, 0), (1, 0, 1)], 1)
        ends_in = self.one_of(None, *PHASES)
        return replace(unreduced(model), channels=channels, ends_in=ends_in, in_flight=in_flight)


@st.composite
def safety_models(draw, *, with_channels=False, is_general=False):
    """Draw a model with invariants and a goal.

    A general one has steps with several outcomes or none, and properties of every shape.
    """
    return Draw(draw).safety_model(with_channels, is_general)


@st.composite
def crowds(draw):
    """Draw up to seven interchangeable processes with an asymmetric property, witness or goal."""
    d = Draw(draw)
    size, shape = d.one_of(3, 4, 5, 6, 6, 7), d.one_of(*SHAPES)
    rest = [*range(size)]
    chosen = tuple(rest.pop(d.one_of(*range(len(rest)))) for _ in range(d.one_of(2, 3)))
    return Crowd(
        size=size,
        over=tuple(f"{q} Value" if q == "AnyFact" else q for q in shape),
        chosen=chosen,
        role=d.one_of("property", "witness", "goal"),
        colours=d.one_of(1, 2),
        asleep=d.some_of(range(size), 2 * d.rarely(3)),
    )


@st.composite
def refinement_models(draw):
    """Draw a model whose only property is a refinement, so that no other violation hides it."""
    d = Draw(draw)
    model = d.safety_model(with_channels=False, is_general=False)
    return replace(model, invariants=(d.refinement("refines", model.processes),))


@st.composite
def liveness_models(draw):
    """Draw two processes with rules of their own, many cycles, and a liveness property."""
    d = Draw(draw)
    goal = replace(
        d.leads_to([*product(PHASES, repeat=2)]),
        fair_channels=not d.rarely(),
        down=(1,) * d.rarely(),
        also_reached_by=d.one_of(None, None, None, None, "silence", "fact"),
    )

    def rule():
        sends = d.one_of((), (), (), (0,), (0,), (1,), (0, 1))
        return Rule(d.one_of(*PHASES), sends=sends, records=(0,) * d.rarely(10))

    rules = {
        key: tuple(rule() for _ in range(d.one_of(1, 1, 1, 2, 0)))
        for key in product((0, 1), PHASES, ACTIONS + KINDS)
        if key == (0, 0, "a") or d.rarely(2 if key[0] == (key[2] in KINDS) else 5)
    }
    model = RandomModel(initial=d.initial((0, 1)), rules=rules, goal=goal)
    if d.rarely(4):
        return model
    return replace(
        unreduced(model),
        channels={
            link: d.one_of(Channel(), Channel(loses=False), None, None) or d.channel(1, 1, 2)
            for link in ((0, 1), (1, 0))
        },
        in_flight=d.some_of([(0, 1, 0), (1, 0, 1)], 1),
        most_in_flight=d.one_of(1000, 1000, 1000, 1, 2),
    )


@st.composite
def thread_models(draw, *, may_stutter=True):
    """Draw two threads with a liveness property."""
    d = Draw(draw)
    goal = d.leads_to([*product((0, 1), (0, 1), PHASES)])
    rules = {
        key: (d.one_of(0, 1), d.one_of(*PHASES))
        for key in product((0, 1), (0, 1), PHASES, ACTIONS)
        if d.one_of(False, True, key[-1] == "a")
    }
    return ThreadModel({k: to for k, to in rules.items() if may_stutter or to != k[1:3]}, goal)
