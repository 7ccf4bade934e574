"""The plainest search there is: every state one by one, and every claim judged by its definition.

It shares only the vocabulary of models with the checker. Two values are the same if Python writes
them alike, for it calls 1, 1.0 and True equal.
"""

from __future__ import annotations

from collections import defaultdict, deque
from functools import cached_property
from itertools import permutations

from model_check import (
    AllFacts,
    AllMessages,
    AllStates,
    AllWhere,
    AnyFact,
    AnyState,
    AnyStep,
    Refines,
    Sent,
)

FAILS = "fails"
"""The outcome of a step that raises an exception."""


class Dumb:
    """All that a model does. A node is the process states, what is under way, and the facts."""

    def __init__(self, model, most=1 << 62):
        """Explore it, those nodes first that the fewest changes of a process lead to."""
        self.model, self.processes = model, tuple(model.processes)
        self.ways = tuple(permutations(self.processes, 2))
        self.channels = [model.channel(*way) for way in self.ways]
        self.wrong = {}
        """Each claim that is violated, with the fewest changes that show it."""
        self.verdicts = defaultdict(dict)
        """What each claim says of each combination of values."""
        self.nodes, self.transitions, self.moves = {}, 0, 0
        nothing = ((),) * len(self.ways)
        queue = deque((0, (tuple(states), nothing, ())) for states in model.initial_states())
        while queue and len(self.nodes) < most:
            depth, node = queue.popleft()
            if repr(node) in self.nodes:
                continue
            self.nodes[repr(node)] = depth, node
            self.judge(depth, node)
            for _, outcome, after in self.steps(node):
                moves = outcome is FAILS or repr(after[0]) != repr(node[0])
                self.transitions += 1
                self.moves += moves
                self.judge_step(depth + moves, outcome)
                queue.append((depth + 1, after)) if moves else queue.appendleft((depth, after))
        self.is_complete = not queue

    # --- Steps ----------------------------------------------------------------------------------

    def steps(self, node, allows=lambda _: True, down=()):
        """Every step that is possible: what happens, its outcome, and where it leads.

        What happens is a process and its action, or also who sent the message that arrives; or
        nothing, if only a message is lost.
        """
        states, contents, facts = node
        for way, content in enumerate(contents):
            for rest in losses(self.channels[way], content):
                yield (), None, (states, replaced(contents, way, rest), facts)
        for place, process in enumerate(self.processes):
            for method, arguments, left in self.choices(node, place, allows, down):
                try:
                    found = method(process, states[place], *arguments)
                except ArithmeticError:
                    yield (process, *arguments), FAILS, node
                    continue
                for outcome in found if isinstance(found, list) else [found]:
                    if (lines := self.after_sending(process, left, outcome.sends)) is not None:
                        after = replaced(states, place, outcome.state)
                        facts_then = distinct((*facts, *outcome.facts))
                        yield (process, *arguments), outcome, (after, lines, facts_then)

    def after_sending(self, process, contents, sends):
        """What is under way then; ``None`` if the step has to wait."""
        for target, message in sends:
            way = self.ways.index((process, target))
            content = with_sent(self.channels[way], contents[way], message)
            if content is None:
                return None
            contents = replaced(contents, way, content)
        return contents

    def choices(self, node, place, allows, down):
        """What a process can do: the method, its arguments, and what is under way afterwards."""
        states, contents, _ = node
        process = self.processes[place]
        if process in down:
            return
        for action in self.model.actions(process, states[place]):
            if allows(action):
                yield self.model.act, (action,), contents
        for way, (source, target) in enumerate(self.ways):
            if target == process:
                for message, rest in arrivals(self.channels[way], contents[way]):
                    yield self.model.deliver, (source, message), replaced(contents, way, rest)

    # --- Claims ---------------------------------------------------------------------------------

    def judge(self, depth, node):
        """Judge the claims about states and facts, and whether a run may end here."""
        states, contents, facts = node
        sent = [Sent(*way, m) for way, line in zip(self.ways, contents, strict=True) for m in line]
        for claim in (*self.model.properties(), *self.model.witnesses()):
            if isinstance(claim, Refines):
                self.judge_refinement(depth, claim, node)
                continue
            for _, values in combinations(claim.over, self.processes, states, facts, sent):
                self.judge_values(depth, claim, values)
        if not self.model.may_end(states):
            least = self.after_losses(node)
            following = [(what, repr(after)) for _, what, after in self.steps(least)]
            if all(what is not FAILS and after == repr(least) for what, after in following):
                self.note("no_deadlock", depth)

    def judge_refinement(self, depth, claim, node):
        """Does the simpler model begin like this, and take each step from here?"""
        simpler, image = Dumb(claim.model, most=0), claim.mapping(node[0])
        is_first = not (any(node[1]) or node[2]) and repr(node[0]) in map(
            repr, self.model.initial_states()
        )
        if is_first and image not in claim.model.initial_states():
            self.note(claim.name, depth)
        following = [after[0] for *_, after in simpler.steps((image, (), ()))]
        for *_, (states, _, _) in self.steps(node):
            if claim.mapping(states) not in (image, *following):
                self.note(claim.name, depth + 1)
        self.verdicts[claim.name][repr(image)] = True

    def judge_step(self, depth, outcome):
        """Judge the claims about steps."""
        if outcome is FAILS:
            self.note("no_exception", depth)
        for claim in self.model.properties() if outcome and outcome is not FAILS else ():
            if outcome.step and isinstance(claim.over[0], AnyStep):
                self.judge_values(depth, claim, outcome.step)

    def judge_values(self, depth, claim, values):
        """Judge a claim of these values."""
        verdict = self.verdicts[claim.name][repr(values)] = claim.verdict(*values)
        if verdict is False:
            self.note(claim.name, depth)

    def note(self, name, depth):
        """A claim is violated after so many steps."""
        self.wrong[name] = min(depth, self.wrong.get(name, depth))

    def after_losses(self, node):
        """The same node once every message is lost that may be."""
        states, contents, facts = node
        kept = zip(self.channels, contents, strict=True)
        return states, tuple(() if channel.loses else content for channel, content in kept), facts

    @cached_property
    def dead_ends(self):
        """Each goal that is not possible any more somewhere, with the fewest changes to there."""
        return {
            goal.name: min(depths)
            for goal in self.model.goals()
            if (
                depths := [
                    depth
                    for depth, node in self.nodes.values()
                    for down in goal.down
                    if not self.is_possible(goal, down, self.after_losses(node))
                ]
            )
        }

    def is_possible(self, goal, down, node):
        """Does some way that the goal allows lead to what it asks for here?"""

        def mark(function, states):
            pairs = zip(self.processes, states, strict=True)
            return function(tuple(None if p in down else goal.view(s) for p, s in pairs))

        asked, seen, stack = mark(goal.asked, node[0]), set(), [node]
        while stack and asked is not None:
            states, contents, _ = stack.pop()
            if repr((states, contents)) in seen:
                continue
            seen.add(repr((states, contents)))
            reached = mark(goal.reached, states)
            if reached is not None and reached >= asked:
                return True
            stack += [after for *_, after in self.steps((states, contents, ()), goal.allows, down)]
        return asked is None


def combinations(over, processes, states, facts, sent):
    """All values that a property is judged of, each after the places that they were taken from."""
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
        elif not isinstance(last, AnyStep):
            yield from (((*chosen, at), (*values, v)) for at, v in there if at not in chosen)


# --- What a channel does --------------------------------------------------------------------------


def is_set(channel):
    """Is it enough to have a message once?"""
    return channel.repeats and not channel.in_order and channel.capacity is None


def keeps(channel):
    """May a message arrive at any later time, or never? Then it stays."""
    return is_set(channel) and channel.loses


def with_sent(channel, content, message):
    """What is under way after a message was sent; ``None`` if it cannot be sent now."""
    if is_set(channel):
        return distinct((*content, message))
    if channel.capacity is not None and len(content) >= channel.capacity:
        return content if channel.loses else None
    line = (*content, message)
    return line if channel.in_order else tuple(sorted(line, key=repr))


def arrivals(channel, content):
    """Each message that may arrive, and what is under way then."""
    for place, message in enumerate(content[:1] if channel.in_order else content):
        if place and repr(message) == repr(content[place - 1]):
            continue
        if channel.repeats:
            yield message, content
        if not keeps(channel):
            yield message, without(content, place)


def losses(channel, content):
    """What is under way after one message was lost."""
    if channel.loses and not keeps(channel):
        yield from (without(content, place) for place in range(len(content)))


def without(values, place):
    """All but one."""
    return values[:place] + values[place + 1 :]


def replaced(values, place, value):
    """The same with another value at one place."""
    return (*values[:place], value, *values[place + 1 :])


def distinct(values):
    """Each value once, in an order that depends on nothing else."""
    named = {repr(value): value for value in values}
    return tuple(named[name] for name in sorted(named))
