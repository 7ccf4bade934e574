"""Fair runs in the graph of ``reference_search``, by the definitions in docs/checker/modelling.md.

A run is described by the *events* that occur in it infinitely often. Instead of refining components
as the checker does, this tries every set of events that a run may avoid.
"""

from itertools import combinations

from model_check import AllMessages, Sent, StepGroup, Threads
from tests.support.checker.reference_search import deliveries, keeps

PREMISES = {"enabled strongly", "put on lossy", "delivered on repeating"}
"""The premises of strong fairness: if one occurs infinitely often, another event must too."""


class FairRuns:
    """The fair runs of a model under one liveness property, while some processes are down."""

    def __init__(self, graph, goal, down=frozenset()):
        """Label the states and transitions with their events; every state can also stutter."""
        self.graph, self.goal, self.down = graph, goal, down
        self.channel = dict(zip(graph.links, graph.channels, strict=True))
        self.groups = [("weakly", one) for one in self._groups(goal.fair)]
        self.groups += [("strongly", one) for one in self._groups(goal.strongly_fair)]
        self.inside = {node for node in graph.depths if graph.is_inside(node)}
        self.edges, self.in_state = {}, {}
        for node in self.inside:
            steps = [(s, to) for s, to in graph.successors(node) if not s or s.process not in down]
            self.edges[node] = [
                (set(), node),
                *((self._taken(node, *one), one[1]) for one in steps),
            ]
            self.in_state[node] = {*self._enabled(node, [one for one in steps if one[0]])}

    def _groups(self, given):
        per = "thread" if isinstance(self.graph.model, Threads) else "action"
        given = given if isinstance(given, list | tuple) else [given]
        return [g if isinstance(g, StepGroup) else StepGroup(actions=g, per=per) for g in given]

    def _keys(self, node, step, after):
        """Yield the strength and key of each group of which this is a non-stuttering step."""
        what, owner = self.graph.values[step.what], step.process
        owner = what.thread if isinstance(self.graph.model, Threads) else owner
        what = what if step.source is None else Sent(step.source, owner, what)
        for i, (strength, group) in enumerate(self.groups if after != node or step.sends else ()):
            select = group.actions if step.source is None else group.messages
            is_selected = select(what) if select else not (group.actions or group.messages)
            if is_selected and (group.processes is None or owner in group.processes):
                keys = {None: None, "action": (owner, step.source, step.what)}
                key = group.per(owner, what) if callable(group.per) else keys.get(group.per, owner)
                yield strength, (i, key)

    def _taken(self, node, step, after):
        if step is None:
            return set()
        events = {("taken", key) for _, key in self._keys(node, step, after)}
        if not self.goal.fair_channels:
            return events
        if step.source is not None:
            events.add(("taken", letter := (step.source, step.process, step.what)))
            if self.channel[letter[:2]].repeats:
                events.add(("delivered on repeating", letter))
        for i, (target, message) in enumerate(step.sends):
            link = step.process, target
            events.add(("sent", (*link, message)))
            ahead = len(node.channels[self.graph.links[link]])
            ahead += sum(to == target for to, _ in step.sends[:i])
            if self.channel[link].loses and ahead < (self.channel[link].capacity or 1 << 30):
                events.add(("put on lossy", (*link, message)))
        return events

    def _enabled(self, node, steps):
        for step, after in steps:
            if step.source is None or not keeps(self.channel[step.source, step.process]):
                yield from ((f"enabled {how}", key) for how, key in self._keys(node, step, after))
        possible = {(step.source, step.process, step.what) for step, _ in steps}
        for link, i in self.graph.links.items() if self.goal.fair_channels else ():
            for message, _ in deliveries(self.channel[link], node.channels[i]):
                if (*link, message) not in possible:
                    yield "refused", (*link, message)
                elif not keeps(self.channel[link]):
                    yield "enabled weakly", (*link, message)
            if link[1] in self.down:
                yield "down", link

    def is_fair(self, nodes, edges):
        """Return whether a run is fair that visits exactly these states and edges for ever."""
        events = set().union(*edges, *(self.in_state[node] for node in nodes))
        for kind, key in set.intersection(*(self.in_state[node] for node in nodes)):
            if kind == "enabled weakly" and ("taken", key) not in events:
                return False
        for kind, key in events:
            excuses = {
                "enabled strongly": [("taken", key)],
                "put on lossy": [("taken", key), ("refused", key), ("down", key[:2])],
                "delivered on repeating": [("sent", key)],
            }
            if kind in PREMISES and events.isdisjoint(excuses[kind]):
                return False
        return True

    def starts(self, region, wanted):
        """Return the states with a fair run in a region that visits wanted states for ever."""
        found = set()
        for whole, edges in self.components(region, set()):
            events = set().union(*edges, *(self.in_state[node] for node in whole))
            premises = [event for event in events if event[0] in PREMISES]
            subsets = (c for n in range(len(premises) + 1) for c in combinations(premises, n))
            parts = (part for c in subsets for part in self.components(whole, {*c}))
            if whole & wanted and any(p[0] & wanted and self.is_fair(*p) for p in parts):
                found |= whole
        return {node for node in region if self.reach(node, region) & found}

    def components(self, region, given_up):
        """Yield the strongly connected components without some events, each with its edges."""
        region = {node for node in region if not self.in_state[node] & given_up}
        after = {node: self.reach(node, region, given_up) for node in region}
        for nodes in {frozenset(to for to in after[node] if node in after[to]) for node in region}:
            edges = [
                e for n in nodes for e, to in self.edges[n] if to in nodes and not e & given_up
            ]
            yield nodes, edges

    def reach(self, start, region, given_up=frozenset()):
        """Return the states of a region that can follow ``start``."""
        found, stack = {start}, [start]
        while stack:
            edges = self.edges[stack.pop()]
            new = {after for seen, after in edges if after in region and not seen & given_up}
            stack += new - found
            found |= new
        return found

    def _is(self, function, node):
        graph = self.graph
        pairs = zip(graph.processes, graph.states(node), strict=True)
        states = tuple(None if process in self.down else state for process, state in pairs)
        read = (
            graph.in_flight if type(q) is AllMessages else graph.facts for q in self.goal.over[1:]
        )
        return function(states, *(tuple(values(node)) for values in read))

    def verdict(self):
        """Return the result that ``check`` must give for the property."""
        goal = self.goal
        avoiding = {node for node in self.inside if not self._is(goal.reached, node)}
        starts = self.starts(self.inside if goal.for_good else avoiding, avoiding)
        starts &= {*self.graph.initial} if goal.once else starts
        if any(self._is(goal.asked, node) for node in starts):
            return "dead end"
        is_closed = self.starts(self.inside, self.inside) == self.inside
        return "exhausted" if is_closed else "inconclusive"

    def has_fair_cycle(self, steps, states):
        """Return whether a fair cycle takes exactly these steps, from these process states."""
        wanted = [(step.process, step.source, step.what, step.outcome.state) for step in steps]
        graph = self.graph
        for start in (node for node in self.inside if graph.states(node) == states):
            first = (start, 0, frozenset([start]), frozenset())
            seen, stack = {first}, [first]
            while stack:
                node, done, nodes, events = stack.pop()
                if (node, done) == (start, len(wanted)) and self.is_fair(nodes, [events]):
                    return True
                for step, after in graph.successors(node):
                    taken = step and (*step[:2], graph.values[step.what], step.outcome.state)
                    if after in self.inside and (not step or [taken] == wanted[done : done + 1]):
                        more = nodes | {after}, events | self._taken(node, step, after)
                        if (item := (after, done + bool(step), *more)) not in seen:
                            seen.add(item)
                            stack.append(item)
        return False
