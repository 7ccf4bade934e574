"""The graph of all states of a model, which ``kernel/graph.c`` builds: read that first.

The compiled search requests each row of steps once. This module computes the rows from the model,
including their effect on the messages in flight.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import product
from typing import Any

import numpy as np

from model_check.channels.deadlock import must_go_on
from model_check.channels.kernel import ffi, lib
from model_check.channels.memory import Arrays, Map
from model_check.channels.network import (
    Numbers,
    arrivals,
    channel_of,
    initial_messages,
    listed,
    losses,
    with_sent,
)
from model_check.channels.requirements import has_constraint
from model_check.channels.steps import Numbered, Steps, Taken
from model_check.core.arrays import Rows, Words, distinct
from model_check.core.model import AnyModel, AnyOutcome, Channel
from model_check.core.properties import AllMessages, AllStates, truth
from model_check.core.quantifiers import FACTS, Combinations
from model_check.core.trace import Trace, TraceStep, steps_of

Lines = tuple[Numbers, ...]
"""The messages in flight from one process to each."""
LOST = 0
"""The cause of an edge that is not a step: a lost message, or stuttering."""
ASK_ROW, FLAGS, MOVES_ONE, GOES_ON = lib.ASK_ROW, lib.FLAGS, lib.MOVES_ONE, lib.GOES_ON
"""Cached, because they are used for each step and attribute access on ``lib`` is slow."""
LOST_AT_ONCE = 1 << 16
"""The number of states between two checks of the limits in ``lose_all``."""


class Graph:
    """The states that were reached, and a shortest path to each."""

    def __init__(self, model: AnyModel, *, with_facts: bool, with_edges: bool) -> None:
        """Begin in the initial states."""
        self.model, self.processes = model, tuple(model.processes)
        self.steps = Steps(model, with_facts=with_facts)
        ways = product(self.processes, repeat=2)
        every = (channel_of(model, *way) if way[0] != way[1] else Channel() for way in ways)
        self.channels = [[next(every) for _ in self.processes] for _ in self.processes]
        """Indexed by the positions of source and target."""
        self.leaves = Numbered[tuple[int, int, Lines]]()
        self.lines = Numbered[tuple[int, int, Numbers]]((0, 0, ()))
        """The contents of channels, with their source and target; the first is an empty channel."""
        self.unchecked: list[tuple[int, int, AnyOutcome | str]] = []
        """Steps that are enabled for the first time: the state, the cause and the outcome."""
        self.refused: dict[tuple[int, int], list[int]] = {}
        """By leaf and lossy channel to it: the messages that could arrive but enable no step."""
        self.struct = ffi.new("struct graph *", {"lost": lib.MISS})
        self.arrays = Arrays(self.struct)
        self.arrays["counts"], self.arrays["outside"] = np.zeros(0, np.int64), np.zeros(0, bool)
        self._causes = 0
        """The number of causes for which there are counters."""
        self._must_go_on, self._has_constraint = must_go_on(model), has_constraint(model)
        self._constrained = 0
        """The number of states for which the state constraint was evaluated."""
        self._maps = [Map(1 << 10, self.struct, name) for name in ("steps", "leaves", "unions")]
        begins = [self.first_leaves(states) for states in model.initial_states()]
        self.struct.processes = len(begins[0])
        self.arrays.make_room(int(with_edges), "first")
        self.states = Rows(len(begins[0]) + 1)
        """Each state is a row: one leaf per process, and its set of facts."""
        self.struct.states = ffi.cast("struct rows *", self.states.struct)
        self._make_room(len(begins), 1)
        for leaves in begins:
            lib.begin(self.struct, [*leaves, 0])
        self._apply_constraint()

    def first_leaves(self, states: Sequence[Any]) -> list[int]:
        """Return the leaves of an initial state."""
        sends: list[list[tuple[int, int]]] = [[] for _ in states]
        for source, target, message in initial_messages(self.model, states):
            send = self.processes.index(target), self.steps.number("a message", message)
            sends[self.processes.index(source)].append(send)
        lines = (self._after_sending(p, ((),) * len(states), one) for p, one in enumerate(sends))
        return [
            self.leaf(place, self.steps.number("a state", state), sent or ())
            for place, (state, sent) in enumerate(zip(states, lines, strict=True))
        ]

    # --- What properties see ----------------------------------------------------------------------

    def rows_of(self, states: Words, *, with_messages: bool = False) -> Words:
        """Return states as rows of ``quantifiers``: processes, facts, and messages if requested."""
        rows = self.states.all().take(states, axis=0)
        messages = np.zeros(len(rows), np.uint32)
        if with_messages:
            leaves, where = np.unique(rows[:, :-1], return_inverse=True)
            lines = Numbered[tuple[int, Lines]]()
            sent = np.array([lines[self.leaves.all[leaf][::2]] for leaf in leaves.tolist()])
            networks = sent[where].reshape(len(rows), -1)
            which, first = distinct(networks)
            tokens = [self._tokens(*line) for line in lines.all]
            sets = (sum(map(tokens.__getitem__, row), ()) for row in networks[first].tolist())
            messages = np.array([*map(self.steps.sets.__getitem__, sets)])[which]
        return np.column_stack([self.processes_in(states), rows[:, -1], messages])

    def processes_in(self, states: Words) -> Words:
        """Return the table [state, process] -> the number of its process state."""
        of_leaves = self.arrays["parts"][lib.STATE :: lib.LINES + self.struct.processes]
        return of_leaves.take(self.states.all().take(states, axis=0)[:, :-1])

    def _tokens(self, place: int, sent: Lines) -> Numbers:
        """Return the messages in flight from a position."""
        ways = zip(self.channels[place], self.processes, sent, strict=True)
        return tuple(
            self.steps.values.of(one)
            for channel, to, line in ways
            for one in listed(channel, (self.processes[place], to), self.values_of(line))
        )

    def values_of(self, tokens: Iterable[int]) -> list[Any]:
        """Return the values with these numbers."""
        values = self.steps.values.all
        return [values[token] for token in tokens]

    def states_of(self, numbers: Iterable[int]) -> list[Any]:
        """Return the process states with these numbers."""
        return self.values_of(numbers)

    def tokens_of(self, number: int) -> Numbers:
        """Return the members of the set with this number."""
        return self.steps.sets.all[number]

    def at(self, state: int) -> tuple[Any, ...]:
        """Return the states of the processes in a state."""
        return tuple(self.states_of(self.processes_in(np.array([state]))[0].tolist()))

    # --- The way there ----------------------------------------------------------------------------

    def way_to(self, state: int) -> Trace:
        """Return a shortest run to this state."""
        edges = []
        while (before := int(self.arrays["before"][state])) != state:
            edges.append((before, int(self.arrays["by"][state])))
            state = before
        steps = self.steps_along(edges[::-1])
        return Trace(model=self.model, initial=self.at(state), steps=steps, violation=None)

    def steps_along(self, edges: Iterable[tuple[int, int]]) -> tuple[TraceStep, ...]:
        """Return the steps that lead from these states by these causes."""
        steps = []
        for state, number in edges:
            if number != LOST:
                place, source, what, outcome, *_ = self.steps.causes.all[number]
                sender = None if source is None else self.processes[source]
                cause = self.at(state)[place], sender, self.steps.values.all[what]
                steps.append(steps_of(self.model, self.processes[place], *cause)[outcome])
        return tuple(steps)

    # --- The search -------------------------------------------------------------------------------

    def expand(self, most: int) -> bool:
        """Expand up to ``most`` states. Return whether more are left."""
        struct, end = self.struct, self.struct.expanded + most
        if self._has_constraint:  # it has to be evaluated before a state is expanded
            end = min(end, struct.placed)
        question, expand_states = struct.question, lib.expand_states
        while not expand_states(struct, end):
            self._answer(question.what, question.state, question.message)
        self._apply_constraint()
        return bool(struct.expanded < struct.placed)

    def _apply_constraint(self) -> None:
        """Mark the new states that violate the state constraint."""
        if self._has_constraint and len(states := self.met(self._constrained)):
            self._constrained, constraint = self.struct.placed, self.model.state_constraint
            rows = np.delete(self.rows_of(states, with_messages=True), FACTS, axis=1)
            which, first = distinct(rows)
            values = Combinations((AllStates(), AllMessages()), self, None).values(rows[first])
            inside = [truth(constraint(*one), constraint, "state_constraint") for one in values]
            self.arrays["outside"][states] = ~np.array(inside)[which]

    def is_outside(self, states: Words) -> Words:
        """Return which of these states violate the state constraint. They have no successors."""
        return self.arrays["outside"].take(states)

    def size_bytes(self) -> int:
        """Return the memory of the states, their index, and the parents, depths and queue."""
        rows = self.states.struct
        return int(4 * (rows.words.count + rows.index.count + 4 * rows.count))

    def met(self, first: int = 0) -> Words:
        """Return the states in the order of their expansion, from a position on."""
        return self.arrays["queue"][first : self.struct.placed]

    def edges(self, begin: int = 0) -> tuple[Words, Words, Words]:
        """Return the edges of the states expanded from a position on: offsets, targets and causes.

        The last edge of each state leads to itself.
        """
        first = self.arrays["first"][begin : self.struct.expanded + 1]
        after, cause = (self.arrays[name][first[0] : first[-1]] for name in ("after", "cause"))
        return first - first[0], after, cause

    def lose_all(self, look: Callable[[], None]) -> None:
        """Redirect each last edge to the state without the messages that may be lost.

        That state may be new, and is then expanded too.
        """
        self.struct.lost = 0
        while self.expand(LOST_AT_ONCE):
            look()

    def _answer(self, what: int, left: int, right: int) -> None:
        if what == ASK_ROW:
            row = self.row(left, right)
            if len(self.steps.causes) > self._causes:
                self._make_room(0, 0)
            while not lib.write_row(self.struct, row, len(row)):
                self.arrays.make_room(self.struct.written_count + len(row) + 1024, "written")
                self.struct.written_room = len(self.arrays["written"])
                self._maps[what].make_room(1)
            return None
        if what == lib.ASK_LEAF:
            value = self.with_line(left, right)
        elif what == lib.ASK_FACTS:
            value = self.steps.sets[(*sorted({*self.tokens_of(left), *self.tokens_of(right)}),)]
        else:
            return self._make_room(len(self.states) + left, left)
        return self._maps[what].put(left << 32 | right, value)

    def _make_room(self, states: int, steps: int) -> None:
        """Reserve room for more than ``states`` states, and for ``steps`` successors of one."""
        struct, arrays = self.struct, self.arrays
        self.states.reserve(states + 2)
        arrays.make_room(struct.states.capacity, "depths", fill=lib.NEVER)
        arrays.make_room(
            struct.states.capacity, "before", "by", "queue", "later", "ends", "outside"
        )
        arrays.make_room(2 * len(self.steps.causes), "counts")
        arrays.make_room(steps * (struct.processes + 2), "next")
        struct.most, self._causes = max(struct.most, steps), len(arrays["counts"]) // 2
        if struct.first:
            arrays.make_room(struct.states.capacity, "first")
            arrays.make_room(struct.first[struct.expanded] + steps + 1, "after", "cause")
            struct.edge_room = len(arrays["after"])
            if struct.edge_room >= 1 << 32:
                raise MemoryError

    def leaf(self, place: int, state: int, sent: Lines) -> int:
        """Intern a process state together with the messages in flight from it."""
        new = len(self.leaves)
        number = self.leaves[place, state, sent]
        if number == new:
            parts = [state, number, *[0] * len(sent)]
            if any(sent):
                parts[lib.WITHOUT] = self.leaf(place, state, self._lossless(place, sent))
                parts[lib.LINES :] = [
                    self.lines[place, *to] if to[1] else 0 for to in enumerate(sent)
                ]
            self.arrays.put("parts", number * len(parts), parts)
        return number

    def with_line(self, leaf: int, line: int) -> int:
        """Return a leaf with the contents of one channel replaced."""
        place, state, sent = self.leaves.all[leaf]
        _, target, content = self.lines.all[line]
        return self.leaf(place, state, _with(sent, target, content))

    def _lossless(self, place: int, sent: Lines) -> Lines:
        """Return the messages in flight that cannot be lost."""
        channels = self.channels[place]
        return tuple(() if channels[to].loses else line for to, line in enumerate(sent))

    # --- What a process can do --------------------------------------------------------------------

    def row(self, leaf: int, line: int) -> list[int]:
        """Return the steps of a leaf for an incoming channel, or else its actions and its losses.

        Each is four numbers, a ``struct step``.
        """
        place, state, sent = self.leaves.all[leaf]
        source, _, content = self.lines.all[line]
        row: list[int] = []
        if line:
            for message, rest in arrivals(self.channels[source][place], content):
                length = len(row)
                for taken in self.steps.delivery(place, state, source, message):
                    row += self._effect(leaf, taken, line, self.lines[source, place, rest])
                if len(row) == length and self.channels[source][place].loses:
                    self.refused.setdefault((leaf, line), []).append(message)
            return row
        for taken in self.steps.actions(place, state):
            row += self._effect(leaf, taken, 0, 0)
        for target, content in enumerate(sent):
            for rest in losses(self.channels[place][target], content) if content else ():
                row += self.leaf(place, state, _with(sent, target, rest)), 0, 0, LOST
        return row

    def _effect(self, leaf: int, taken: Taken, line: int, rest: int) -> Numbers:
        """Return a step's effect on a leaf and on the channel that it reads, unless blocked."""
        place, _, sent = self.leaves.all[leaf]
        _, source, what, _, sends, moves = self.steps.causes.all[taken.cause]
        after = self._after_sending(place, sent, sends) if sends else sent
        if after is None:
            return ()
        if taken.unchecked is not None:
            self.unchecked.append((self.struct.expanded, taken.cause, taken.unchecked))
            taken.unchecked = None
        cause = taken.cause << FLAGS | moves * MOVES_ONE
        may_be_lost = source is not None and self.channels[source][place].loses
        if self._must_go_on and not may_be_lost and self.steps.about(source, what)[1]:
            certain = () if moves or rest != line else self._lossless(place, sent)
            is_idle = certain and self._after_sending(place, certain, sends) == certain
            cause |= lib.MUST if is_idle else GOES_ON
        return self.leaf(place, taken.after, after), rest, taken.facts, cause

    def _after_sending(
        self, place: int, sent: Lines, sends: Iterable[tuple[int, int]]
    ) -> Lines | None:
        """Return the messages in flight from a process after a step; ``None`` if blocked."""
        for target, message in sends:
            line = with_sent(self.channels[place][target], sent[target], message)
            if line is None:
                return None
            sent = _with(sent, target, line)
        return sent


def _with(sent: Lines, target: int, line: Numbers) -> Lines:
    """Replace the contents of the channel to one process."""
    return (*sent[:target], line, *sent[target + 1 :])
