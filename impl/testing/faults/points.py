"""The points between two I/O operations at which a fault can fall.

A bug often lies between two particular operations, which a fault at a random time hardly ever
hits. So each file operation, message, job and step of Raft is a point, and has a kind. The n-th
point of a kind is chosen with a chance in proportion to 1/n. That hits a snapshot's rename about as
often as the thousand heartbeats around it, and needs no list of the places that matter. Some faults
use 1/n², and so wait for a kind that has hardly occurred.
"""

import math
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from random import Random
from typing import Any

from impl.consensus.transport.wire import PeerMessage
from impl.testing.observation.situations import Situation
from impl.testing.observation.taps import tap
from impl.testing.observation.timeline import Timeline
from impl.testing.simulator.clusters import Cluster
from impl.testing.simulator.nodes import Node


class Place(StrEnum):
    """Where a point lies."""

    FILE = "file operation"
    MESSAGE = "message"
    STEP = "step"
    JOB = "job"


FIRST_CHANCE = {Place.FILE: 0.15, Place.MESSAGE: 0.3, Place.STEP: 0.5, Place.JOB: 0.25}
"""The chance of the first point of a kind. File operations have the most kinds."""
NUMBERS = re.compile("[0-9a-f]{8,}|[0-9]+|tmp[a-z0-9_]+")
"""The parts in which the names of two files of one kind differ."""


@dataclass(slots=True)
class Point:
    """A node is about to do a job or file operation, has sent or got a message, or took a step."""

    place: Place
    node: Node
    what: str
    """For example "sends Forward", or the name of a ``Situation``."""
    number: int
    """Its position among the points of its kind, from 1."""

    def is_chosen(self, random: Random, power: int = 1) -> bool:
        """Draw whether something happens here. A higher power prefers the first points more."""
        return random.random() * math.pow(self.number, power) < FIRST_CHANCE[self.place]


class Points:
    """Tells its listeners of each point that a node of a cluster reaches."""

    def __init__(self, cluster: Cluster[Any], timeline: Timeline) -> None:
        self.listeners: list[Callable[[Point], None]] = []
        self._counts: Counter[tuple[str, str]] = Counter()
        self._last_operation: dict[Node, str] = {}
        self._loop = cluster.loop
        self._last_step: tuple[Node | None, float, str] = None, 0.0, ""
        """The latest situation, with its node and its time."""
        cluster.for_each_node(self._watch)
        timeline.listeners.append(self._on_situation)

    def _watch(self, node: Node) -> None:
        node.disk.before_operation = partial(self._before_operation, node)
        node.disk.before_job = partial(self._reach_after_step, Place.JOB, node)
        node.on_send.append(self._on_send)
        node.on_start.append(
            lambda _: tap(node.process.peers, "deliver", partial(self._deliver, node))
        )

    def _on_send(self, node: Node, _to: int, message: PeerMessage) -> None:
        self._reach_after_step(Place.MESSAGE, node, f"sends {type(message).__name__}")

    def _deliver(
        self, node: Node, deliver: Callable[..., None], source: int, message: PeerMessage
    ) -> None:
        deliver(source, message)
        self._reach(Place.MESSAGE, node, f"receives {type(message).__name__}")

    def _before_operation(self, node: Node, name: str, path: str) -> None:
        """Reach a point whose kind is the gap between the previous operation and this one."""
        file = NUMBERS.sub("*", path.removeprefix(f"{node.place}/"))
        what, previous = f"the {name} of {file}", self._last_operation.get(node, "")
        self._last_operation[node] = what
        self._reach(Place.FILE, node, what, previous)

    def _on_situation(self, situation: Situation, node: Node) -> None:
        self._reach(Place.STEP, node, situation)
        self._last_step = node, self._loop.now, situation

    def _reach_after_step(self, place: Place, node: Node, what: str) -> None:
        """Reach a point whose kind includes its cause, since most jobs and messages look alike."""
        *origin, situation = self._last_step
        self._reach(place, node, what, situation if origin == [node, self._loop.now] else "")

    def _reach(self, place: Place, node: Node, what: str, previous: str = "") -> None:
        self._counts[previous, what] = count = self._counts[previous, what] + 1
        point = Point(place, node, what, count)
        for listener in self.listeners:
            listener(point)
