"""Fair cycles in the graph of ``reference_search``, by definition.

It tries every set of messages that a cycle may keep sending and delivering.
"""

from __future__ import annotations

from itertools import combinations


class FairCycles:
    """The fair runs of a model under the assumptions of one liveness property."""

    def __init__(self, graph, goal):
        """Label each transition with its events; every state can also stutter."""
        self.graph, self.goal = graph, goal
        self.channel = dict(zip(graph.links, graph.channels, strict=True))
        self.edges = {
            node: [(frozenset(), node), *((events(s), to) for s, to in graph.successors(node))]
            for node in graph.depths
        }

    def is_violated(self):
        """Return whether a fair run is asked for the goal and then avoids it."""
        goal, states = self.goal, self.graph.states
        avoiding = {node for node in self.edges if not goal.reached(states(node))}
        inner = set(self.edges) if goal.for_good else avoiding
        traffic = {e for node in inner for seen, _ in self.edges[node] for e in seen if len(e) == 4}
        ends = set()
        for size in range(len(traffic) + 1):
            for banned in map(set, combinations(sorted(traffic), size)):
                for component in self.components(inner, banned):
                    if component & avoiding and self.is_fair(component, banned):
                        ends |= component
        return any(goal.asked(states(node)) and self.reach(node, inner) & ends for node in inner)

    def is_fair(self, component, banned):
        """Return whether the run that takes every transition of a component is fair."""
        taken, enabled, required = set(), [], set()
        for node in component:
            enabled.append({e for seen, _ in self.edges[node] for e in seen if self.is_weak(*e)})
            inside = (s for s, after in self.edges[node] if after in component and not s & banned)
            taken.update(*inside)
        for what, *message in taken:
            if what == "sent" and self.channel[tuple(message[:2])].loses:
                required.add(("delivered", *message))
            if what == "delivered" and self.channel[tuple(message[:2])].repeats:
                required.add(("sent", *message))
        return set.intersection(*enabled) | required <= taken

    def is_weak(self, what, *which):
        """Return whether an event is weakly fair."""
        if what == "taken":
            return self.goal.fair(self.graph.values[which[1]])
        return what == "delivered" and not self.channel[which[:2]].loses

    def components(self, inner, banned):
        """Return the strongly connected components without the banned events."""
        after = {node: self.reach(node, inner, banned) for node in inner}
        return {frozenset(to for to in after[node] if node in after[to]) for node in inner}

    def reach(self, start, inner, banned=frozenset()):
        """Return the states of ``inner`` that can follow ``start``."""
        found, stack = {start}, [start]
        while stack:
            edges = self.edges[stack.pop()]
            new = {after for seen, after in edges if after in inner and not seen & banned} - found
            found |= new
            stack += new
        return found


def events(step):
    """Return the action that a step takes or the message that it delivers, and what it sends."""
    if step is None:
        return frozenset()
    first = ("delivered", step.source, step.process, step.what)
    if step.source is None:
        first = ("taken", step.process, step.what)
    return frozenset({first, *(("sent", step.process, *send) for send in step.sends)})
