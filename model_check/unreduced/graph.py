"""The graph of all states of a model, which ``kernel`` builds: read ``kernel.h`` first.

The kernel asks once for the steps of each component and buffer. This module computes them from the
model, including their effect on the messages in flight.
"""

from array import array
from collections.abc import Callable, Iterable, Sequence
from itertools import batched, product
from typing import Any

import numpy as np

from model_check.channels.deadlock import checks_deadlock
from model_check.channels.network import (
    Numbers,
    arrivals,
    initial_messages,
    listed,
    losses,
    with_sent,
)
from model_check.channels.reduction_eligibility import has_constraint
from model_check.core.arrays import (
    Indices,
    Native,
    Objects,
    Rows,
    Words,
    address,
    assign,
    distinct,
    pointer,
    prepare,
    unique,
    view,
)
from model_check.core.invariants import Tally
from model_check.core.model import AnyOutcome
from model_check.core.properties import AllMessages, AllStates, truth
from model_check.core.quantifiers import FACTS, Combinations
from model_check.core.values import Numbered
from model_check.model import AnyModel, Channel
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import TraceStep
from model_check.runs.step_evaluation import steps_of
from model_check.unreduced.edge_labels import LabelledStep, LabelledSteps
from model_check.unreduced.kernel import ffi, lib

Buffers = tuple[Numbers, ...]
"""The messages in flight from one process to each."""
Arrival = tuple[int, int, int]
"""A sender, a message, and the buffer that remains after it has arrived."""
Question = tuple[int, ...]
"""A ``struct question``."""
Answer = tuple[int, list[int]]
"""A number of transitions, and a ``struct step`` of four numbers for each that has an effect."""
LOST = 0
"""The cause of an edge that is not a step: a lost message, or stuttering."""
BUFFERS = lib.BUFFERS
SAME_BUFFER = lib.SAME_BUFFER
FLAGS, CHANGES_PROCESS, CONTINUES = lib.FLAGS, lib.CHANGES_PROCESS, lib.CONTINUES
"""Cached, because they are used for each step and attribute access on ``lib`` is slow."""
LOST_AT_ONCE = 1 << 16
"""The number of states between two checks of the limits in ``lose_all``."""
QUESTION = len(ffi.typeof("struct question").fields)
VISIT = np.dtype([(name, np.uint32) for name, _ in ffi.typeof("struct visit").fields])


class Graph(Native):
    """The states that were reached, and a shortest path to each."""

    def __init__(self, model: AnyModel, *, with_facts: bool, with_edges: bool) -> None:
        """Begin in the initial states."""
        super().__init__(ffi.new("struct graph *", {"has_edges": with_edges}))
        self.counters = self.struct.counters
        self.model = model
        self.processes = tuple(model.processes)
        self.steps = LabelledSteps(model, with_facts=with_facts)
        self.objects = Objects(self.steps.values)
        links = product(self.processes, repeat=2)
        every = (model.channel(*link) if link[0] != link[1] else Channel() for link in links)
        self.channels = [[next(every) for _ in self.processes] for _ in self.processes]
        """Indexed by the positions of source and target."""
        self._loses = [
            any(one.loses for q, one in enumerate(row) if q != p)
            for p, row in enumerate(self.channels)
        ]
        self.components = Numbered[tuple[int, int, Buffers]]()
        self.buffers = Numbered[tuple[int, int, Numbers]]((0, 0, ()))
        """The contents of channels, with their source and target; the first is an empty channel."""
        self.unchecked: list[tuple[int, int, AnyOutcome | str]] = []
        """Steps that are enabled for the first time: the state, the cause and the outcome."""
        self.passed = 0
        """The number of further ones, which have not failed and give properties no arguments."""
        self.rejected: dict[tuple[int, int], list[int]] = {}
        """By component and incoming lossy channel: the deliverable messages that enable no step."""
        self._checks_deadlock = checks_deadlock(model)
        self._has_constraint = has_constraint(model)
        self._parts = array("I")
        self._sent: list[tuple[int, Buffers]] = []
        """The messages in flight from a process, with its position."""
        self._parts_of: dict[tuple[int, Buffers], Numbers] = {}
        self._has_edges = with_edges
        self._arrivals: dict[int, list[Arrival]] = {}
        self._repeated: dict[tuple[int, Arrival], Answer] = {}
        """The steps for a message that stays in its channel; they are the same for every buffer."""
        self._asker = 0
        """The first state that has the question which is being answered."""
        self._links: set[tuple[int, int]] = set()
        for rows in self.struct.asked, self.struct.states.rows, self.struct.states.prefixes:
            Rows(2, rows)  # only the kernel reads these; packing sets the width of states
        prepare(self.struct.steps)
        self.serve(self.struct.components, self._with_buffer)
        self.serve(self.struct.unions, self._union)
        assign(self.struct.first, np.zeros(1))

        initial = [*model.initial_states()]
        begins = [self.first_components(states) for states in initial]
        self.struct.processes = len(begins[0])
        self.struct.kinds = address(self.steps.kind_of_cause)
        self.struct.states.width = len(begins[0]) + 1
        for states, components in zip(initial, begins, strict=True):
            facts = self.steps.sets[tuple(self.steps.initial_facts(states))]
            self.call(lib.add_initial_components, [*components, facts])
        self._apply_constraint()

    def first_components(self, states: Sequence[Any]) -> list[int]:
        """Return a number for each process's initial state with the messages that it has sent."""
        sent: list[Buffers] = [((),) * len(states)] * len(states)
        self.link({(p, p) for p in range(len(states))})
        for source, target, message in initial_messages(self.model, states):
            p = self.processes.index(source)
            q = self.processes.index(target)
            send = q, self.steps.number("a message", message)
            sent[p] = self._after_sending(p, sent[p], [send]) or ()
        return [
            self.component(position, self.steps.number("a state", state), sent[position])
            for position, state in enumerate(states)
        ]

    def link(self, links: set[tuple[int, int]]) -> None:
        """Tell the kernel which processes may have an input from which."""
        if not links <= self._links:
            self._links |= links
            assign(self.struct.links, np.array(sorted(self._links)))

    def components_in(self, states: Indices) -> Words:
        """Return each state as a row: one component per process, and its set of facts."""
        return self._unpacked(states, lib.ITSELF)[:, :-1]

    def _unpacked(self, states: Indices, part: int) -> Words:
        """Return each state as a row: a part of each component, its set of facts, and a zero."""
        rows = np.empty((len(states), self.struct.states.width + 1), np.uint32)
        which = np.ascontiguousarray(states, np.uint32)
        lib.unpack_states(self.struct, pointer(which), len(rows), part, pointer(rows))
        return rows

    def fact_sets(self) -> list[int]:
        """Return the numbers of the sets of facts in all states."""
        width = self.struct.states.width
        return [*{*view(self.struct.states.numbers)[width - 1 :: width].tolist()}]

    # --- What properties see ----------------------------------------------------------------------

    def rows_of(self, states: Words, *, with_messages: bool = False) -> Words:
        """Return global states as rows of numbers: processes, facts, and messages if requested."""
        rows = self._unpacked(states, lib.STATE)
        if with_messages:
            networks = self._unpacked(states, lib.SENT)[:, :FACTS]
            which, first = distinct(networks)
            tokens = {n: self._tokens(*self._sent[n]) for n in unique(networks[first]).tolist()}
            sets = (sum(map(tokens.__getitem__, row), ()) for row in networks[first].tolist())
            rows[:, -1] = np.array([*map(self.steps.sets.__getitem__, sets)])[which]
        return rows

    def to_check(self, states: Words, tallies: Sequence[Tally]) -> Words:
        """Return those new states in which these properties are still to be checked."""
        return states

    def processes_in(self, states: Words) -> Words:
        """Return the table [state, process] -> the number of its process state."""
        return self.rows_of(states)[:, :FACTS]

    def _tokens(self, position: int, sent: Buffers) -> Numbers:
        """Return the numbers of the messages in flight from the process at a position."""
        links = zip(self.channels[position], self.processes, sent, strict=True)
        return tuple(
            self.steps.numbering.of(one)
            for channel, to, buffer in links
            for one in listed(channel, (self.processes[position], to), self.values_of(buffer))
        )

    def values_of(self, tokens: Iterable[int]) -> list[Any]:
        """Return the values with these numbers."""
        return self.steps.values_of(tokens)

    def states_of(self, numbers: Indices) -> list[Any]:
        """Return the process states with these numbers."""
        return self.objects.take(numbers)

    def tokens_of(self, number: int) -> Numbers:
        """Return the members of the set with this number."""
        return self.steps.sets.all[number]

    def at(self, state: int) -> tuple[Any, ...]:
        """Return the states of the processes in a state."""
        return tuple(self.states_of(self.processes_in(np.array([state]))[0]))

    # --- Paths ------------------------------------------------------------------------------------

    def path_to(self, state: int) -> Trace:
        """Return a shortest run to this state."""
        edges = []
        visits = self.visits()
        while (before := int(visits["parent"][state])) != state:
            edges.append((before, int(visits["cause"][state])))
            state = before
        steps = self.steps_along(edges[::-1])
        return Trace(model=self.model, initial=self.at(state), steps=steps, violation=None)

    def steps_along(self, edges: Iterable[tuple[int, int]]) -> tuple[TraceStep, ...]:
        """Return the steps that lead from these states by these causes."""
        steps = []
        for state, number in edges:
            if number != LOST:
                position, source, event, outcome, *_ = self.steps.causes.all[number]
                sender = None if source is None else self.processes[source]
                cause = self.at(state)[position], sender, self.steps.values[event]
                steps.append(steps_of(self.model, self.processes[position], *cause)[outcome])
        return tuple(steps)

    # --- The search -------------------------------------------------------------------------------

    def expand(self, limit: int) -> None:
        """Expand up to ``limit`` states."""
        if self._has_constraint:  # it has to be evaluated before a state is expanded
            limit = min(limit, self.counters.queued)
        end, answers = self.counters.expanded + limit, ffi.NULL
        expand, asked = lib.expand_states, self.struct.questions
        kinds, known_kinds = self.steps.kind_of_cause, 0
        while size := self.call(expand, end, answers):
            words = self.answers(batched(ffi.unpack(asked.at, size), QUESTION, strict=False))
            answers = array("I", words).tobytes()  # cffi would convert a list three times as slowly
            if len(kinds) > known_kinds:  # the table may have moved
                self.struct.kinds, known_kinds = address(kinds), len(kinds)
        self._apply_constraint()

    def _apply_constraint(self) -> None:
        """Mark the new states that violate the state constraint."""
        if self._has_constraint and len(states := self.queue(done := self.struct.outside.count)):
            constraint = self.model.state_constraint
            rows = np.delete(self.rows_of(states, with_messages=True), FACTS, axis=1)
            which, first = distinct(rows)
            values = Combinations((AllStates(), AllMessages()), self).values(rows[first])
            inside = [truth(constraint(*one), constraint, "state_constraint") for one in values]
            assign(self.struct.outside, ~np.array(inside)[which], done)

    def is_outside(self) -> Words:
        """Return which states of the queue violate the state constraint, and are not expanded."""
        outside = np.zeros(self.struct.queue.count, bool)
        outside[: self.struct.outside.count] = view(self.struct.outside)
        return outside

    def size_bytes(self) -> int:
        """Return the memory of the states, their index, their paths and the queue."""
        struct = self.struct
        arrays = struct.states.rows.words, struct.states.rows.index, struct.visits, struct.queue
        return sum(4 * one.count for one in arrays)

    def queue(self, first: int = 0, end: int | None = None) -> Words:
        """Return a range of the states, in the order of their expansion."""
        return view(self.struct.queue)[first:end].copy()

    def visits(self) -> Words:
        """Return the ``struct visit`` of each state. The view is valid until the graph grows."""
        return view(self.struct.visits).view(VISIT)

    def edges(self, begin: int = 0) -> tuple[Words, Words, Words]:
        """Return the edges of the states expanded from a position on: offsets, targets and causes.

        The last edge of each state leads to itself.
        """
        first = view(self.struct.first)[begin:]
        after, cause = (
            view(a)[first[0] : first[-1]] for a in (self.struct.after, self.struct.cause)
        )
        return first - first[0], after, cause

    def lose_all(self, poll: Callable[[], None]) -> None:
        """Redirect each last edge to the state without the messages that may be lost.

        That state may be new, and is then expanded too.
        """
        self.struct.is_losing = True
        self.expand(0)
        while self.counters.queued:
            poll()
            self.expand(LOST_AT_ONCE)

    # --- The questions of the kernel --------------------------------------------------------------

    def _with_buffer(self, component: int, buffer: int) -> list[int]:
        position, state, sent = self.components.all[component]
        _, target, content = self.buffers.all[buffer]
        return [self.component(position, state, _with(sent, target, content))]

    def _union(self, facts: int, more: int) -> list[int]:
        return [self.steps.sets[(*sorted({*self.tokens_of(facts), *self.tokens_of(more)}),)]]

    def component(self, position: int, state: int, sent: Buffers) -> int:
        """Intern a process state together with the messages in flight from it."""
        new = len(self.components)
        if (number := self.components[position, state, sent]) == new:
            parts = self._parts_of.get((position, sent)) or self._new_parts(position, sent)
            self._parts.extend((state, number, *parts))
            self.struct.parts = address(self._parts)
            if self._loses[position] and any(sent):
                without = self.component(position, state, self._lossless(position, sent))
                self._parts[number * (BUFFERS + len(sent)) + lib.WITHOUT] = without
        return number

    def _new_parts(self, position: int, sent: Buffers) -> Numbers:
        """Intern the messages in flight from a process: all together, and each of its buffers."""
        self.link({(to, position) for to, content in enumerate(sent) if content})
        buffers = (self.buffers[position, to, one] if one else 0 for to, one in enumerate(sent))
        parts = self._parts_of[position, sent] = len(self._sent), *buffers
        self._sent.append((position, sent))
        return parts

    def _lossless(self, position: int, sent: Buffers) -> Buffers:
        """Return the messages in flight that cannot be lost."""
        channels = self.channels[position]
        return tuple(() if channels[to].loses else buffer for to, buffer in enumerate(sent))

    # --- The steps of a process -------------------------------------------------------------------

    def answers(self, questions: Iterable[Question]) -> list[int]:
        """Return the words of the answers to the kernel's questions, one after the other."""
        words: list[int] = []
        for component, buffer, _, asker in questions:
            self._asker = asker
            if buffer:
                count, steps = self._delivered(component, buffer)
            else:
                count, steps = self._own_steps(component)
            words += count, len(steps) // 4
            words += steps
        return words

    def _delivered(self, component: int, buffer: int) -> Answer:
        """Return a process's steps for one incoming channel."""
        encoded: list[int] = []
        total = 0
        repeated = self._repeated
        for arrival in self._arrivals.get(buffer) or self._arrivals_from(buffer):
            count, steps = repeated.get((component, arrival)) or self._deliveries(
                component, arrival
            )
            total += count
            encoded += steps
            if not count and self._has_edges:
                self._reject(component, buffer, arrival[1])
        return total, encoded

    def _own_steps(self, component: int) -> Answer:
        """Return the actions of a process, and the losses of the messages that it has sent."""
        position, state, sent = self.components.all[component]
        count, encoded = self._effects(
            component, self.steps.of_actions(position, state), SAME_BUFFER
        )
        for target, content in enumerate(sent):
            for rest in losses(self.channels[position][target], content) if content else ():
                encoded += (
                    self.component(position, state, _with(sent, target, rest)),
                    SAME_BUFFER,
                    0,
                    LOST,
                )
                count += 1
        return count, encoded

    def _arrivals_from(self, buffer: int) -> list[Arrival]:
        source, target, content = self.buffers.all[buffer]
        self._arrivals[buffer] = [
            (
                source,
                message,
                SAME_BUFFER if rest == content else self.buffers[source, target, rest],
            )
            for message, rest in arrivals(self.channels[source][target], content)
        ]
        return self._arrivals[buffer]

    def _deliveries(self, component: int, arrival: Arrival) -> Answer:
        """Return the steps of a process that receives a message."""
        position, state, _ = self.components.all[component]
        source, message, rest = arrival
        encoded = self._effects(
            component, self.steps.of_delivery(position, state, source, message), rest
        )
        if rest == SAME_BUFFER:
            self._repeated[component, arrival] = encoded
        return encoded

    def _reject(self, component: int, buffer: int, message: int) -> None:
        source, target, _ = self.buffers.all[buffer]
        if self.channels[source][target].loses:
            self.rejected.setdefault((component, buffer), []).append(message)

    def _effects(self, component: int, steps: list[LabelledStep], rest: int) -> Answer:
        """Return the steps that are not blocked; ``rest`` is what they leave in their channel."""
        encoded: list[int] = []
        position, _, sent = self.components.all[component]
        count = 0
        for step in steps:
            _, source, event, _, sends, moves = self.steps.causes.all[step.cause]
            after = self._after_sending(position, sent, sends) if sends else sent
            if after is None:
                continue
            if step.unchecked is not None:
                self.unchecked.append((self._asker, step.cause, step.unchecked))
                step.unchecked = None
            count, flags = count + 1, moves * CHANGES_PROCESS
            stays = not moves and rest == SAME_BUFFER
            may_be_lost = source is not None and self.channels[source][position].loses
            if self._checks_deadlock and not may_be_lost and self.steps.about(source, event)[1]:
                certain = self._lossless(position, sent) if stays else ()
                is_idle = certain and self._after_sending(position, certain, sends) == certain
                flags |= lib.CONTINUES_IF_NEW_FACT if is_idle else CONTINUES
            if not stays or flags or step.facts or after != sent or self._has_edges:
                cause = step.cause << FLAGS | flags
                encoded += self.component(position, step.after, after), rest, step.facts, cause
        return count, encoded

    def _after_sending(
        self, position: int, sent: Buffers, sends: Iterable[tuple[int, int]]
    ) -> Buffers | None:
        """Return the messages in flight from a process after a step; ``None`` if blocked."""
        for target, message in sends:
            buffer = with_sent(self.channels[position][target], sent[target], message)
            if buffer is None:
                return None
            sent = _with(sent, target, buffer)
        return sent


def _with(sent: Buffers, target: int, buffer: Numbers) -> Buffers:
    """Replace the contents of the channel to one process."""
    return (*sent[:target], buffer, *sent[target + 1 :])
