"""A naive search of a model's state graph, with properties and goals checked by definition.

It shares only the modelling interface with the checker. Values are numbered and the steps of a
process cached, because hashing them repeatedly takes longer than everything else. Two values get
the same number only if their ``repr`` is equal too, since 1, 1.0 and True compare equal.
"""

from collections import defaultdict, deque
from functools import cached_property
from itertools import permutations
from typing import NamedTuple

from model_check import (
    AllFacts,
    AllMessages,
    AllStates,
    AllWhere,
    AnyFact,
    AnyState,
    AnyStep,
    Eventually,
    Model,
    Outcome,
    Refines,
    Sent,
)


class Node(NamedTuple):
    """A global state, made of the numbers of values."""

    states: tuple
    """One for each process; ``None`` for a process that is down."""
    channels: tuple
    """The messages in flight on each of ``Reference.links``."""
    facts: frozenset = frozenset()


class Step(NamedTuple):
    """One outcome of an action or a delivery."""

    process: int
    source: int | None
    """The sender of the message; ``None`` for an action."""
    what: int
    outcome: Outcome | None
    """``None`` if the step raises an exception."""
    state: int
    sends: tuple = ()
    facts: frozenset = frozenset()


class Reference:
    """The state graph of a model, up to ``limit`` states."""

    def __init__(self, model, limit=1 << 62, *, with_facts=True):
        """Explore breadth first, counting only the steps that change a process."""
        self.model, self.processes, self.with_facts = model, tuple(model.processes), with_facts
        self.links = {link: i for i, link in enumerate(permutations(self.processes, 2))}
        self.channels = [model.channel(*link) for link in self.links]
        self.values, self._numbers, self._steps = [], {}, {}
        self.initial = [self.initial_node(states) for states in model.initial_states()]
        self.depths, self.transitions, self.moves = {}, 0, 0
        queue = deque((0, node) for node in self.initial)
        while queue and len(self.depths) < limit:
            depth, node = queue.popleft()
            if node in self.depths:
                continue
            self.depths[node] = depth
            for step, after in self.successors(node) if self.is_inside(node) else ():
                moves = is_move(node, step, after)
                self.transitions += 1
                self.moves += moves
                if after not in self.depths:
                    queue.append((depth + 1, after)) if moves else queue.appendleft((depth, after))
        self.is_complete = not queue

    def number(self, value):
        """Return the number of a value."""
        number = self._numbers.setdefault((value, repr(value)), len(self.values))
        if number == len(self.values):
            self.values.append(value)
        return number

    def initial_node(self, states):
        """Return the global state in which a run starts with these process states."""
        channels = ((),) * len(self.links)
        for source, target, message in self.model.initial_messages(tuple(states)):
            channels = self._after_sending(source, [(target, self.number(message))], channels)
        return Node(tuple(map(self.number, states)), channels)

    def is_inside(self, node):
        """Return whether a state satisfies the state constraint."""
        if type(self.model).state_constraint is Model.state_constraint:
            return True
        return self.model.state_constraint(self.states(node), tuple(self.in_flight(node)))

    def states(self, node):
        """Return the states of the processes."""
        return tuple(None if number is None else self.values[number] for number in node.states)

    def facts(self, node):
        """Return the facts recorded so far."""
        return [self.values[number] for number in sorted(node.facts)]

    def in_flight(self, node):
        """Return the messages in flight."""
        lines = zip(self.links, node.channels, strict=True)
        return [Sent(*link, self.values[message]) for link, line in lines for message in line]

    # --- Transitions ----------------------------------------------------------------------------

    def successors(self, node, allows=None):
        """Yield each enabled step and the state after it; the step is ``None`` for a loss."""
        for i, line in enumerate(node.channels):
            for rest in losses(self.channels[i], line):
                yield None, node._replace(channels=replaced(node.channels, i, rest))
        for place, process in enumerate(self.processes):
            if node.states[place] is None:
                continue
            for step, left in self._enabled(node, process, node.states[place]):
                if allows and step.source is None and not allows(self.values[step.what]):
                    continue
                if not step.outcome:
                    yield step, node
                elif (channels := self._after_sending(process, step.sends, left)) is not None:
                    states = replaced(node.states, place, step.state)
                    yield step, Node(states, channels, node.facts | step.facts)

    def _enabled(self, node, process, state):
        """Yield the steps of a process, each with the channels once it has taken its message."""
        if (process, state) not in self._steps:
            actions = map(self.number, self.model.actions(process, self.values[state]))
            steps = [s for action in actions for s in self._outcomes(process, state, None, action)]
            self._steps[process, state] = steps
        yield from ((step, node.channels) for step in self._steps[process, state])
        for (source, target), i in self.links.items():
            if target == process:
                for message, rest in deliveries(self.channels[i], node.channels[i]):
                    for step in self._outcomes(process, state, source, message):
                        yield step, replaced(node.channels, i, rest)

    def _outcomes(self, *key):
        if key not in self._steps:
            self._steps[key] = [*self._ask_model(*key)]
        return self._steps[key]

    def _ask_model(self, process, state, source, what):
        before, value = self.values[state], self.values[what]
        try:
            if source is None:
                found = self.model.act(process, before, value)
            else:
                found = self.model.deliver(process, before, source, value)
        except ArithmeticError:
            yield Step(process, source, what, None, state)
            return
        for outcome in [found] if isinstance(found, Outcome) else found:
            sends = tuple((target, self.number(message)) for target, message in outcome.sends)
            facts = frozenset(map(self.number, outcome.facts if self.with_facts else ()))
            yield Step(process, source, what, outcome, self.number(outcome.state), sends, facts)

    def _after_sending(self, process, sends, channels):
        """Return the channels after a step; ``None`` if a full channel blocks it."""
        for target, message in sends:
            i = self.links[process, target]
            line = with_sent(self.channels[i], channels[i], message)
            if line is None:
                return None
            channels = replaced(channels, i, line)
        return channels

    def after_losses(self, node):
        """Return the state in which every message that can be lost is lost."""
        lines = zip(self.channels, node.channels, strict=True)
        return node._replace(channels=tuple(() if c.loses else line for c, line in lines))

    # --- Properties -----------------------------------------------------------------------------

    @cached_property
    def verdicts(self):
        """Map each property to the values that it takes, each with the least depth."""
        found = defaultdict(dict)
        for node, depth in self.depths.items():
            for name, verdict, steps in self._check(node):
                least = found[name].get(verdict, depth + steps)
                found[name][verdict] = min(least, depth + steps)
        return found

    @property
    def violations(self):
        """Map each violated property to the length of its shortest counterexample."""
        return {name: depths[False] for name, depths in self.verdicts.items() if False in depths}

    def _check(self, node):
        """Yield the name and value of each property, and 1 if it concerns the next move."""
        states, facts, sent = self.states(node), self.facts(node), self.in_flight(node)
        steps = [(s, after) for s, after in self.successors(node) if s]
        yield from (("no_exception", False, 1) for step, _ in steps if not step.outcome)
        for prop in (*self.model.properties(), *self.model.witnesses()):
            if isinstance(prop, Refines):
                yield from self._check_refinement(prop, node, [after for _, after in steps])
            elif isinstance(prop.over[0], AnyStep):
                for step, after in steps:
                    if step.outcome and step.outcome.step:
                        verdict = prop.verdict(*step.outcome.step)
                        yield prop.name, verdict, is_move(node, step, after)
            else:
                for _, values in combinations(prop.over, self.processes, states, facts, sent):
                    yield prop.name, prop.verdict(*values), 0
        if not self.model.may_end(states):
            least = self.after_losses(node)
            if all(step.outcome and after == least for step, after in self.successors(least)):
                yield "no_deadlock", False, 0

    def _check_refinement(self, prop, node, following):
        abstract = Reference(prop.model, limit=0)
        image = abstract.initial_node(prop.mapping(self.states(node)))
        if node in self.initial:
            yield prop.name, image in abstract.initial, 0
        allowed = [image, *(after for _, after in abstract.successors(image))]
        for after in following:
            yield prop.name, abstract.initial_node(prop.mapping(self.states(after))) in allowed, 1

    # --- Goals ----------------------------------------------------------------------------------

    @cached_property
    def dead_ends(self):
        """Map (goal, process states) to the least depth at which the goal is unreachable."""
        found = {}
        for goal in (g for g in self.model.goals() if not isinstance(g, Eventually)):
            starts = {}
            for node, depth in self.depths.items():
                for down in goal.down:
                    pairs = zip(self.processes, node.states, strict=True)
                    up = tuple(None if process in down else state for process, state in pairs)
                    starts.setdefault(Node(up, self.after_losses(node).channels), depth)
            for start, depth in starts.items():
                if not self.is_reachable(goal, start):
                    found.setdefault((goal.name, self.states(start)), depth)
        return found

    def is_reachable(self, goal, start):
        """Return whether the actions that a goal allows lead to what it asks for in ``start``."""

        def progress(function, node):
            return function(tuple(s if s is None else goal.view(s) for s in self.states(node)))

        asked, seen, stack = progress(goal.asked, start), {start}, [start]
        while stack and asked is not None:
            node = stack.pop()
            reached = progress(goal.reached, node)
            if reached is not None and reached >= asked:
                return True
            new = {Node(*after[:2]) for _, after in self.successors(node, goal.allows)} - seen
            seen |= new
            stack += new
        return asked is None


def is_move(node, step, after):
    """Return whether a transition counts towards the depth: it changes a process, or raises."""
    return bool(step) and (not step.outcome or after.states != node.states)


def combinations(over, processes, states, facts, sent):
    """Yield the arguments of a property's predicate, each after the positions they came from."""
    if not over:
        yield (), ()
        return
    *first, last = over
    among = {AnyState: states, AllStates: states, AnyFact: facts, AllFacts: facts}.get(
        type(last), sent
    )
    there = [
        ((type(last), place), value)
        for place, value in enumerate(among)
        if isinstance(value.message if among is sent else value, getattr(last, "kind", object))
    ]
    for chosen, values in combinations(first, processes, states, facts, sent):
        if isinstance(last, AllWhere):
            pairs = zip(processes, states, strict=True)
            yield chosen, (*values, frozenset(p for p, s in pairs if last.relation(values[-1], s)))
        elif isinstance(last, AllStates | AllFacts | AllMessages):
            yield chosen, (*values, tuple(value for _, value in there))
        else:
            yield from (((*chosen, at), (*values, v)) for at, v in there if at not in chosen)


# --- Channels -------------------------------------------------------------------------------------


def is_set(channel):
    """Return whether a second copy of a message adds no behaviour."""
    return channel.repeats and not channel.in_order and channel.capacity is None


def keeps(channel):
    """Return whether a message stays for ever, since it may arrive at any later time or never."""
    return is_set(channel) and channel.loses


def with_sent(channel, line, message):
    """Return the contents of a channel after a send; ``None`` if the sender has to wait."""
    if is_set(channel):
        return line if message in line else tuple(sorted((*line, message)))
    if channel.capacity is not None and len(line) >= channel.capacity:
        return line if channel.loses else None
    return (*line, message) if channel.in_order else tuple(sorted((*line, message)))


def deliveries(channel, line):
    """Yield each message that can arrive, with the contents of the channel afterwards."""
    for place, message in enumerate(line[:1] if channel.in_order else line):
        if place and message == line[place - 1]:
            continue
        if channel.repeats:
            yield message, line
        if not keeps(channel):
            yield message, without(line, place)


def losses(channel, line):
    """Yield the contents of a channel after the loss of one message."""
    if channel.loses and not keeps(channel):
        yield from (without(line, place) for place in range(len(line)))


def without(values, place):
    """Return a tuple without one element."""
    return values[:place] + values[place + 1 :]


def replaced(values, place, value):
    """Return a tuple with one element replaced."""
    return (*values[:place], value, *values[place + 1 :])
