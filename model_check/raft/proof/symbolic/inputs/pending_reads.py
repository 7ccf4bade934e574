"""Symbolic sets of the read requests that wait at a leader.

Every property of reads applies to each request separately. So the executor tracks one arbitrary
request, and a set records only whether it contains that request and whether it is non-empty.
"""

from collections.abc import Iterator
from dataclasses import fields, replace
from itertools import count
from typing import Any

import z3

from model_check.raft.proof.symbolic.execution.executor import Unsupported, path
from model_check.raft.proof.symbolic.execution.records import Record
from model_check.raft.proof.symbolic.execution.values import SERVER, Id, Term
from spec.state import ClientId, Leader, Read, RequestId, Server

ONE, OTHER, NEW = (RequestId(client_id=ClientId(i), serial_number=1) for i in (1, 2, 3))
"""The IDs of the tracked request, of another waiting one, and of another arriving one."""
ASKER = z3.Const("asker", SERVER)
IS_ASKED_HERE = z3.Bool("is asked here")
"""Whether the tracked request comes from one of the leader's own clients."""


def unknown_field() -> None:
    """Refuse a field that an edit has added to ``Read``; ``gaps`` reports it by name."""
    raise Unsupported("a new field of Read")


FOLLOWED: Any = Record(
    Read,
    {field.name: unknown_field for field in fields(Read)}
    | {"read_id": ONE, "asked_by": lambda: None if path().decide(IS_ASKED_HERE) else Id(ASKER)},
)


class Requests:
    """A symbolic set of read requests."""

    __class__ = property(lambda self: frozenset)

    def __init__(self, has_it: Term, some: Term) -> None:
        """Create a set of reads from two conditions: it has the tracked one; it is non-empty.

        The tracked read is one arbitrary request, which stands for all.
        """
        self.has_it, self.some = has_it, z3.Or(has_it, some)

    @staticmethod
    def named(name: str) -> Requests:
        """Return an unconstrained set."""
        return Requests(z3.Bool(f"{name} has the request"), z3.Bool(f"{name} has others"))

    @staticmethod
    def of(requests: Any) -> Requests:
        """Convert a set of requests to a symbolic one."""
        if type(requests) is Requests:
            return requests
        has_it = any(read == FOLLOWED for read in requests)
        return Requests(z3.BoolVal(has_it), z3.BoolVal(len(requests) > 0))

    def __contains__(self, read: Any) -> bool:
        if read.read_id is OTHER:
            return path().decide(self.some)
        if read == FOLLOWED:
            return path().decide(self.has_it)
        return path().decide(self.some) and path().either("it is among them")

    def __iter__(self) -> Iterator[Any]:
        """Yield the one read that the proof tracks if it is present, else another, if any."""
        if path().follows(Requests, self.has_it):
            yield FOLLOWED
        elif path().decide(self.some):
            yield Read(read_id=OTHER, asked_by=None)

    def __bool__(self) -> bool:
        return path().decide(self.some)

    def __eq__(self, other: object) -> bool:
        if other != frozenset():
            raise Unsupported(
                "two symbolic sets of read requests are compared", "test whether the set is empty"
            )
        return not self

    __hash__ = object.__hash__

    def __le__(self, other: Any) -> bool:
        """Test for a subset, considering only the one arbitrary read that the proof tracks."""
        return path().decide(z3.Implies(self.has_it, Requests.of(other).has_it))

    def __ge__(self, other: Any) -> bool:
        return Requests.of(other) <= self

    def __or__(self, more: Any) -> Requests:
        more = Requests.of(more)
        return Requests(z3.Or(self.has_it, more.has_it), z3.Or(self.some, more.some))

    def __sub__(self, less: Any) -> Requests:
        less = Requests.of(less)
        # Whether untracked reads remain is unknown, unless nothing is taken away.
        left = path().fresh("others are left", z3.BoolSort())
        some = z3.And(self.some, z3.Or(left, z3.Not(less.some)))
        return Requests(z3.And(self.has_it, z3.Not(less.has_it)), some)

    __ror__ = __or__


class Earlier:
    """The pending heartbeat rounds before the latest one; one round represents them all."""

    __class__ = property(lambda self: tuple)

    def __init__(self, one: Any) -> None:
        """Let the heartbeat round ``one`` stand for all earlier pending ones, if there are any."""
        self.one, self.some = one, z3.Bool("an earlier round is under way")

    def __iter__(self) -> Iterator[Any]:
        if path().decide(self.some):
            yield self.one

    @staticmethod
    def of(rounds: Any) -> list[tuple[Term, Any]]:
        """Return the pending heartbeat rounds, each with the condition under which it exists."""
        if type(rounds) is Earlier:
            return [(rounds.some, rounds.one)]
        return [(z3.BoolVal(True), each) for each in rounds]


def with_distinct_reads(server: Server) -> Server:
    """Give the untracked reads of a concrete example their own IDs, since no read waits twice."""
    if not isinstance(role := server.role, Leader):
        return server
    ids = (replace(OTHER, serial_number=number) for number in count(1))

    def renamed(reads: frozenset[Read]) -> frozenset[Read]:
        return frozenset(replace(r, read_id=next(ids)) if r.read_id == OTHER else r for r in reads)

    latest, *earlier = (
        replace(each, confirming=renamed(each.confirming), waiting=renamed(each.waiting))
        for each in (role.reads, *role.earlier)
    )
    return replace(server, role=replace(role, reads=latest, earlier=tuple(earlier)))
