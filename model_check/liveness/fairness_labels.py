"""Label each edge of the state graph with all that fairness depends on.

That is its cause, and three things that the cause alone does not show: whether the step stutters,
which of its messages a full channel drops, and which messages their receivers reject.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from model_check.channels.network import with_sent
from model_check.core.arrays import Words, distinct
from model_check.liveness.goals_unreduced import States
from model_check.unreduced.graph import LOST

Envelope = tuple[int, int, int]
"""The positions of a sender and a receiver, and the number of a message."""


class Label(NamedTuple):
    """The label of an edge: its cause, and its effect on the channels."""

    cause: int
    stutters: bool = False
    """Whether the step changes nothing and sends nothing."""
    accepted: tuple[Envelope, ...] | None = None
    """The messages that get onto their channels, if a full one may drop some."""
    rejected: tuple[Envelope, ...] = ()
    """On the last edge of a state: the messages on lossy channels that cannot be delivered."""


class Labels:
    """The labels of a graph."""

    def __init__(self, states: States) -> None:
        self._states, self._graph = states, states.graph
        self._causes = self._graph.steps.causes.all
        self.all = [Label(cause) for cause in range(len(self._causes))]
        self.of_edges = states.causes
        self._label_stuttering()
        self._label_dropping()
        self._label_rejecting()

    def _label_stuttering(self) -> None:
        states, channels = self._states, self._graph.channels
        may_stutter = [
            not (moves or sends) and (source is None or channels[source][position].repeats)
            for position, source, _, _, sends, moves in self._causes[1:]
        ]
        if any(may_stutter):
            edges = np.flatnonzero(np.array([False, *may_stutter])[states.causes])
            edges = edges[states.before[edges] == states.after[edges]]
            self._relabel(edges, [states.causes[edges]], lambda cause: Label(cause, stutters=True))

    def _label_dropping(self) -> None:
        states, channels = self._states, self._graph.channels
        may_drop = [
            any(channels[position][to].loses and channels[position][to].capacity for to, _ in sends)
            for position, _, _, _, sends, _ in self._causes
        ]
        if any(may_drop):
            edges = np.flatnonzero(np.array(may_drop)[states.causes])
            causes = states.causes[edges]
            positions = np.array([cause[0] for cause in self._causes])[causes]
            self._relabel(
                edges, [causes, states.rows[states.before[edges], positions]], self._sending
            )

    def _sending(self, cause: int, component: int) -> Label:
        position, _, buffers = self._graph.components.all[component]
        contents, accepted = [*buffers], []
        for target, message in self._causes[cause][4]:
            channel = self._graph.channels[position][target]
            if channel.capacity is None or len(contents[target]) < channel.capacity:
                accepted.append((position, target, message))
                contents[target] = with_sent(channel, contents[target], message) or ()
        return Label(cause, accepted=tuple(accepted))

    def _label_rejecting(self) -> None:
        graph, states = self._graph, self._states
        links = sorted({graph.buffers.all[buffer][:2] for _, buffer in graph.rejected})
        positions = sorted({position for link in links for position in link})

        def rejecting(*row: int) -> Label:
            components, rejected = dict(zip(positions, row, strict=True)), list[Envelope]()
            for source, target in links:
                buffer = graph.buffers[
                    source, target, graph.components.all[components[source]][2][target]
                ]
                messages = graph.rejected.get((components[target], buffer), ())
                rejected += [(source, target, message) for message in messages]
            return Label(LOST, rejected=tuple(rejected))

        if links:
            self._relabel(states.first[1:] - 1, [*states.rows[:, positions].T], rejecting)

    def _relabel(self, edges: Words, keys: list[Words], label: Callable[..., Label]) -> None:
        """Give these edges new labels; ``label`` is called once for each distinct row of keys."""
        rows = np.column_stack(keys)
        which, first = distinct(rows)
        made = [label(*row) for row in rows[first].tolist()]
        numbers = {one: len(self.all) + i for i, one in enumerate(dict.fromkeys(made))}
        self.all += numbers
        if self.of_edges is self._states.causes:
            self.of_edges = self.of_edges.copy()
        self.of_edges[edges] = np.array([numbers[one] for one in made], np.uint32)[which]
