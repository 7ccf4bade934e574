"""Evaluate the lemmas on unreduced runs of ``spec``, alongside their abstract state.

A state consists of the servers, all messages ever sent, and the full abstract state, including
history. The abstract state is never computed from the servers: it starts as ``initial`` and changes
only by abstract actions, evaluated on tables. After each step it must match the servers, and every
lemma and consequence must hold for all values of its variables. This is simple and slow, so small
bounds are explored exhaustively and larger ones by random walks.
"""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from operator import itemgetter
from typing import Any

from model_check.raft.bounds.setup import Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.proof.logic import Sort
from model_check.raft.proof.protocol.lemmas import Lemma
from model_check.raft.proof.protocol.theory import Theory, theory_about, variables, vocabulary
from model_check.raft.proof.prover import fields_of
from model_check.raft.proof.refinement import abstraction
from model_check.raft.proof.refinement.abstraction import Abstraction, NotRefined, Value
from model_check.raft.proof.refinement.concrete_steps import (
    Carrier,
    Request,
    follow,
    quorum_functions,
    request_functions,
    same_server,
)
from spec.events import Event, ReadRequest
from spec.log import base_index
from spec.messages import Message
from spec.properties.base import Step
from spec.properties.history_variables import remembered
from spec.state import ClientId, Entry, Index, Leader, Log, RequestId, Server

type Packet = tuple[int, int, Message]
type Table = frozenset[tuple[tuple[Any, ...], Any]]

TRIES = 20
"""The number of attempts that a random walk makes to find a non-stuttering step."""
DEFAULTS: dict[str, Any] = {"Truth": False, "ServerSet": frozenset()}


def _payload(value: Any) -> Any:
    """Return the payload in a log entry's abstract value, without its configuration."""
    return value.payload if isinstance(value, Value) else value


class LemmaBroken(Exception):
    """A lemma is false in a reachable state; the message says which, and for which values."""


@dataclass(frozen=True, slots=True)
class Node:
    """An unreduced state: the servers, the sent messages, and the abstract state as look-up tables.

    Tables are interned and stored by number, to keep states small.
    """

    servers: tuple[Server, ...]
    network: frozenset[Packet]
    tables: tuple[int, ...]


@dataclass
class Counts:
    """The statistics of a search."""

    states: int = 0
    transitions: int = 0
    evaluations: int = 0
    """The number of lemma instances evaluated."""
    actions: Counter[str] = field(default_factory=Counter)


@dataclass
class CachedLemma:
    """A lemma, its variables, and the state functions that it reads, as look-up tables.

    ``seen`` holds the combinations of tables that were already checked.
    """

    lemma: Lemma
    names: tuple[tuple[str, Sort], ...]
    reads: Callable[[tuple[int, ...]], Any]
    seen: set[Any] = field(default_factory=set)


class Runs:
    """The unreduced runs of a cluster within bounds."""

    def __init__(self, setup: Setup, theory: Theory | None = None) -> None:
        """Prepare the tables. The theory must cover all features of the setup.

        Reads are requested without clients; only the clients' bound on heartbeat rounds applies.
        """
        self.rounds = setup.clients.rounds if setup.clients else 0
        self.setup = replace(setup, clients=None)
        self.model = RaftModel(self.setup)
        self.theory = theory = theory or theory_about(setup)
        self.counts = Counts()
        self.sorts = vocabulary(theory.state)
        first = next(iter(self.model.initial_states()))[0].configuration
        self.abstraction = Abstraction(theory.state, first)
        self.fixed = {**request_functions(), **quorum_functions(first)}
        if self.abstraction.joint:
            self.fixed |= abstraction.functions()
        self._configurations = {first}
        self.changing = [name for name in self.sorts if name not in self.fixed]
        self._numbers: list[dict[Table, int]] = [{} for _ in self.changing]
        self._functions: list[list[Callable[..., Any]]] = [[] for _ in self.changing]
        self._requests = self.changing.index("append_sent")
        self._requests_of: dict[int, list[Request]] = {}
        self.lemmas = [self._cached(lemma) for lemma in (*theory.lemmas, *theory.consequences)]

    def _cached(self, lemma: Lemma) -> CachedLemma:
        fields = fields_of(self.theory, lemma)
        reads = [at for at, name in enumerate(self.changing) if name in fields]
        return CachedLemma(lemma, variables(lemma.holds), itemgetter(*reads) if reads else len)

    # --- Abstract states as tables ---

    def first(self) -> Node:
        """Return the initial state, after checking it."""
        (servers,) = self.model.initial_states()
        empty = tuple(self._number(p, frozenset()) for p in range(len(self.changing)))
        nothing = self.state(empty)
        node = Node(servers, frozenset(), self._tables(nothing, nothing.initial(), empty, ()))
        for server in servers:
            same_server(self.state(node.tables), server, self.abstraction)
        self.check_lemmas(node)
        return node

    def state(self, tables: tuple[int, ...]) -> Any:
        """Return the abstract state whose functions are the look-up tables with these numbers."""
        functions = {
            name: known[number]
            for name, known, number in zip(self.changing, self._functions, tables, strict=True)
        }
        return self.theory.state(**functions, **self.fixed)

    def _number(self, position: int, table: Table) -> int:
        """Intern a look-up table of the state function at this position; return its number."""
        numbers = self._numbers[position]
        if table not in numbers:
            numbers[table] = len(numbers)
            values, default = dict(table), self._default(position)
            self._functions[position].append(lambda *at: values.get(at, default))
            if position == self._requests:
                self._requests_of[numbers[table]] = [m for (m,) in values]
        return numbers[table]

    def _default(self, position: int) -> Any:
        result = self.sorts[self.changing[position]][1]
        return 0 if result.is_number else DEFAULTS.get(result.name)

    def _sent(self, node: Node) -> list[Request]:
        return self._requests_of[node.tables[self._requests]]

    def _domain(self, sort: Sort, requests: Iterable[Request]) -> Iterable[Any]:
        match sort.name:
            case "Server":
                return self.model.processes
            case "Term":
                return range(self.setup.terms + 1)
            case "Index":
                return range(self.setup.log_length + 1)
            case "Request":
                return requests
            case "Read":
                terms, numbers = range(self.setup.terms + 1), range(1, self.rounds + 1)
                return [*itertools.product(terms, numbers)]
            case "ServerSet":
                processes = self.model.processes
                sizes = range(len(processes) + 1)
                return [frozenset(c) for n in sizes for c in itertools.combinations(processes, n)]
            case "Configuration":
                return self._configurations
            case _:
                raise AssertionError(f"cannot enumerate the sort {sort.name} to evaluate a lemma")

    def _tables(
        self, before: Any, after: Any, tables: tuple[int, ...], requests: Iterable[Request]
    ) -> tuple[int, ...]:
        """Tabulate each function of the abstract state ``after``, and return the tables' numbers.

        A function that is the same as in ``before`` keeps its table.
        """
        numbers = list(tables)
        for position, name in enumerate(self.changing):
            function = getattr(after, name)
            if function is getattr(before, name):
                continue
            default = self._default(position)
            domains = [self._domain(sort, requests) for sort in self.sorts[name][0]]
            table = frozenset(
                (at, value)
                for at in itertools.product(*domains)
                if (value := function(*at)) != default
            )
            numbers[position] = self._number(position, table)
        return tuple(numbers)

    # --- Steps ---

    def successors(self, node: Node) -> Iterator[Node]:
        """Yield the state after each enabled step."""
        for position, process in enumerate(self.model.processes):
            server = node.servers[position]
            for action in self._actions(process, server):
                yield self.step(node, position, self.model.act(process, server, action))
            for source, target, message in node.network:
                if target == process:
                    outcome = self.model.deliver(process, server, source, message)
                    yield self.step(node, position, outcome)

    def _actions(self, process: int, server: Server) -> list[Event]:
        """Return a server's spontaneous events. Read requests use one ID per term."""
        name = RequestId(client_id=ClientId(0), serial_number=server.current_term)
        request = ReadRequest(read_id=name)
        return [*self.model.actions(process, server), *([request] if self.rounds else [])]

    def step(self, node: Node, position: int, outcome: Any) -> Node:
        """Return the next state, and check that its concrete and abstract parts agree.

        A step that changes nothing and sends no new message is a stutter, and returns ``node``.
        """
        if not outcome.step:
            return node  # the bounds exclude the event
        before, event, after, effects = outcome.step
        process = self.model.processes[position]
        packets = {(process, target, message) for target, message in outcome.sends}
        self.counts.transitions += 1
        leads = isinstance(after.role, Leader)
        if leads and after.role.reads.round > self.rounds:
            return node  # the bound
        if after == before and packets <= node.network:
            return node
        old, sent = self.state(node.tables), self._sent(node)

        def received(message: Carrier) -> Request:
            return min(
                (m for m in sent if m.message == message),
                key=lambda m: (m.commit_term, m.commit_event),
            )

        taken = Step(before, event, after, effects)
        state, calls = follow(old, taken, received, self.abstraction)
        self._same_machine(state, after)
        self.counts.actions.update(action.__name__ for action, _ in calls)
        new = {a for _, arguments in calls for a in arguments if isinstance(a, Request)}
        servers = (*node.servers[:position], after, *node.servers[position + 1 :])
        tables = self._tables(old, state, node.tables, new.union(sent))
        if tables != node.tables:
            settled = self.state(tables)
            for server in servers:
                same_server(settled, server, self.abstraction)
        return Node(servers, node.network | packets, tables)

    def _same_machine(self, state: Any, server: Server) -> None:
        """Raise ``NotRefined`` unless the snapshot's data matches the entries that it covers."""
        n, base = server.server_id, base_index(server.log)
        entries = tuple(
            Entry(term=state.entry_term(n, i), payload=_payload(state.entry_value(n, i)))
            for i in range(1, base + 1)
        )
        known = server.log.snapshot.data if server.log.snapshot else b""
        if remembered(Log(entries=entries), Index(base)) != known:
            raise NotRefined("a snapshot's data does not match the entries that it covers")

    def check_lemmas(self, node: Node) -> None:
        """Evaluate each lemma, once for each combination of the tables that it reads."""
        self._configurations |= {server.configuration for server in node.servers}
        state: Any = None
        for cached in self.lemmas:
            key = cached.reads(node.tables)
            if key not in cached.seen:
                cached.seen.add(key)
                state = self.state(node.tables) if state is None else state
                self._evaluate(cached, state, self._sent(node))

    def _evaluate(self, cached: CachedLemma, state: Any, sent: Sequence[Request]) -> None:
        holds = cached.lemma.holds
        for values in itertools.product(*(self._domain(sort, sent) for _, sort in cached.names)):
            self.counts.evaluations += 1
            if holds(state, *values) is not True:
                named = zip(cached.names, values, strict=True)
                at = ", ".join(f"{name}={value}" for (name, _), value in named)
                raise LemmaBroken(f"the lemma {cached.lemma.name} is false for {at}")

    # --- Drivers ---

    def exhaust(self, limit: int | None = None) -> Counts:
        """Visit every state, or ``limit`` of them, breadth first."""
        level = [self.first()]
        seen = set(level)
        while level and (limit is None or len(seen) < limit):
            fresh = []
            for node in level:
                for after in self.successors(node):
                    if after not in seen:
                        seen.add(after)
                        self.check_lemmas(after)
                        fresh.append(after)
                        if limit is not None and len(seen) >= limit:
                            break
            level = fresh
        self.counts.states = len(seen)
        return self.counts

    def walk(self, steps: int, seed: int) -> Counts:
        """Take a random walk that avoids stuttering steps, and check the lemmas along it."""
        chance = random.Random(seed)
        node = self.first()
        for _ in range(steps):
            before, tries = node, 0
            while node is before and tries < TRIES:
                node, tries = self._random_step(before, chance), tries + 1
            self.check_lemmas(node)
            self.counts.states += 1
        return self.counts

    def _random_step(self, node: Node, chance: random.Random) -> Node:
        position = chance.randrange(len(node.servers))
        process, server = self.model.processes[position], node.servers[position]
        arrivals = sorted(((s, m) for s, target, m in node.network if target == process), key=repr)
        if arrivals and chance.random() < 0.8:
            source, message = chance.choice(arrivals)
            return self.step(node, position, self.model.deliver(process, server, source, message))
        actions = self._actions(process, server)
        weights = [self.model.weight(action) for action in actions]
        action = chance.choices(actions, weights)[0]
        return self.step(node, position, self.model.act(process, server, action))
