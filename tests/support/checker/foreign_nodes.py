"""Nodes with five methods: the example with typical bugs, and the same Raft in other styles."""

import asyncio
import logging
from collections import defaultdict, deque
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from types import ModuleType

from examples import my_raft
from examples.my_raft import MyNode
from model_check.testing import AsyncNode

EMPTY_HEARTBEATS = (
    "in self.next_index:\n",
    """in self.next_index:
            prev = self.match_index[peer]
            self.send(peer, ("append", self.term, prev, self.term_at(prev), [], self.commit))
""",
)
OWN_TAIL = "min(commit, verified)", "min(commit, len(self.log))"
BUGS = {
    "the vote is not saved": [("vote=self.vote, ", "")],
    "a stale vote counts": [("if term == self.term:", 'if term == self.term or kind == "vote":')],
    "a heartbeat clears the vote": [("if prev > len(", "self.vote = None\n        if prev > len(")],
    "a late request cuts the log": [("for index, e", "del self.log[prev:]\n        for index, e")],
    "a reply counts for the whole log": [
        (
            'if self.role == "leader" and index >',
            'index = len(self.log)\n        if self.role == "leader" and index >',
        )
    ],
    "a vote counts twice": [("{self.name}", "[self.name]"), ("votes.add(", "votes.append(")],
    "the longest log wins": [
        ("last >= (self.term_at(len(self.log)), len(self.log))", "last[1] >= len(self.log)")
    ],
    "Figure 8": [(" and self.term_at(index) == self.term", "")],
    "a follower commits its own tail": [OWN_TAIL, EMPTY_HEARTBEATS],
}
"""The last is harmless in the example, whose requests always reach the end of the leader's log."""


def edited(folder: Path, *patches: tuple[str, str], module: ModuleType = my_raft) -> Path:
    """Write a node's module with each old text replaced by a new one."""
    source = Path(module.__file__).read_text("utf-8")
    for old, new in patches:
        assert source.count(old) == 1, old
        source = source.replace(old, new)
    (file := folder / "node.py").write_text(source, "utf-8")
    return file


class Kind(Enum):
    """The kinds of message."""

    request_vote, vote, append, mismatch, appended = range(5)


@dataclass(frozen=True, slots=True)
class Envelope:
    """A message as a record."""

    kind: Kind
    term: int
    fields: list


@dataclass
class Mood:
    """A constant that is compared by identity."""

    name: str


CALM, BUSY = Mood("calm"), Mood("busy")


@dataclass
class Link:
    """A plain object that refers back to its node."""

    node: object
    waiting: deque = field(default_factory=deque)


class Ornate:
    """The example inside records, enums, closures, bound methods and cycles, with a logger."""

    def __init__(self, name, peers, disk, send):
        self.logger, self.name, self.mood = logging.getLogger(f"raft.{name}"), name, CALM
        self.links = defaultdict(lambda: Link(self), {peer: Link(self) for peer in peers})
        self.out, self.handlers = send, {"core": self.pass_on}
        self.core = MyNode(
            name, peers, disk, lambda to, words: self.links[to].waiting.append(words)
        )

    def flush(self):
        assert self.mood is CALM or self.mood is BUSY
        self.mood = BUSY if self.core.role == "leader" else CALM
        for peer, link in self.links.items():
            assert link.node is self
            while link.waiting:
                kind, term, *fields = link.waiting.popleft()
                self.out(peer, Envelope(Kind[kind], term, fields))

    def election_timeout(self):
        self.logger.warning("timeout")
        print("timeout")
        self.core.election_timeout()
        self.flush()

    def heartbeat(self):
        self.core.heartbeat()
        self.flush()

    def propose(self, command):
        self.core.propose(command)
        self.flush()

    def pass_on(self, source, envelope):
        self.core.receive(source, (envelope.kind.name, envelope.term, *envelope.fields))
        envelope.fields.clear()  # a duplicate must not notice this

    def receive(self, source, message):
        self.handlers["core"](source, message)
        self.flush()

    def state(self):
        return self.core.state()


class Extended(MyNode):
    """The example with a no-op in each term, commands in batches, and a message to itself."""

    def become(self, role):
        super().become(role)
        self.batch = []
        if role == "leader":
            self.send(self.name, ("elected", self.term))

    def on_elected(self, source):
        if self.role == "leader" and self.term_at(len(self.log)) < self.term:
            super().propose(None)

    def propose(self, command):
        self.batch.append(command)

    def heartbeat(self):
        self.log += [(self.term, command) for command in self.batch]
        self.batch = []
        self.persist()
        super().heartbeat()


class SharesItsLog(MyNode):
    """The example with a log that is a part of its disk, and so needs no saving."""

    def __init__(self, name, peers, disk, send):
        super().__init__(name, peers, disk, send)
        self.log = disk.setdefault("log", [])

    def persist(self):
        self.disk.update(term=self.term, vote=self.vote)


class AsksItself(MyNode):
    """A candidate that counts its own vote at once, but casts it when its own request arrives."""

    def election_timeout(self):
        if self.role != "leader":
            self.become("candidate")
            self.term, self.vote = self.term + 1, None
            self.persist()
            last = self.term_at(len(self.log)), len(self.log)
            for server in self.name, *self.peers:
                self.send(server, ("request_vote", self.term, last))


class CannotPropose(MyNode):
    """A node with a no-op in each term, and without commands."""

    def become(self, role):
        super().become(role)
        if role == "leader":
            super().propose(None)

    def propose(self, command):
        raise NotImplementedError


class ReadsAlone(MyNode):
    """A leader that answers reads without asking a majority."""

    def read(self, answer):
        if self.role == "leader":
            answer(self.commit)


class Misapplies(MyNode):
    """A node with an extra action that empties its state machine."""

    extra_actions, dropped = ("compact",), 0

    def compact(self):
        self.dropped = self.commit

    def state(self):
        return super().state() | {"machine": self.log[self.dropped : self.commit]}


class WithAsyncio(AsyncNode):
    """The example with timers that sleep, and a task for each message."""

    async def start(self):
        self.tasks = [asyncio.create_task(self.tick())]
        self.core = MyNode(self.name, self.peers, self.disk, self.post)

    def post(self, to, message):
        async def deliver():
            with suppress(TimeoutError):
                await self.call(to, message)

        self.tasks.append(asyncio.create_task(deliver()))

    async def tick(self):
        while True:
            await asyncio.sleep(0.1)
            self.core.heartbeat() if self.core.role == "leader" else self.core.election_timeout()

    async def handle(self, source, request):
        self.core.receive(source, request)

    async def submit(self, command):
        self.core.propose(command)

    def state(self):
        return self.core.state()
