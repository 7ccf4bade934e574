"""Requests for reads that wait at a leader: one of them, and whether there are others.

All that is claimed of reads is claimed of each by itself. So one request is followed, of which
nothing is known; a set of requests tells whether that one is in it, and whether any is.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import z3

from model_check.proof.code.lift import Record
from model_check.proof.code.paths import Unsupported, path
from model_check.proof.code.values import SERVER, Id, Term
from spec.state import ClientId, Read, RequestId

ONE, OTHER, NEW = (RequestId(client_id=ClientId(i), serial_number=1) for i in (1, 2, 3))
"""The request that is followed, another that waits, and another that arrives."""
ASKER = z3.Const("asker", SERVER)
IS_ASKED_HERE = z3.Bool("is asked here")
"""Is the request that is followed one of the leader's own clients?"""
FOLLOWED: Any = Record(
    Read, {"read_id": ONE, "asked_by": lambda: None if path().decide(IS_ASKED_HERE) else Id(ASKER)}
)


class Requests:
    """A set of requests."""

    __class__ = property(lambda self: frozenset)

    def __init__(self, has_it: Term, some: Term) -> None:
        """Is the one in it that is followed? Is any?"""
        self.has_it, self.some = has_it, z3.Or(has_it, some)

    @staticmethod
    def named(name: str) -> Requests:
        """A set of which nothing is known."""
        return Requests(z3.Bool(f"{name} has the request"), z3.Bool(f"{name} has others"))

    @staticmethod
    def of(requests: Any) -> Requests:
        """The same requests, which may be known."""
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
        """The one that is followed stands for all; if it is not there, another does."""
        if path().follows(Requests, self.has_it):
            yield FOLLOWED
        elif path().decide(self.some):
            yield Read(read_id=OTHER, asked_by=None)

    def __bool__(self) -> bool:
        return path().decide(self.some)

    def __eq__(self, other: object) -> bool:
        if other != frozenset():
            raise Unsupported("sets of requests are compared", "test whether the set is empty")
        return not self

    __hash__ = object.__hash__

    def __le__(self, other: Any) -> bool:
        """Is the one that is followed in the other set if it is in this one?"""
        return path().decide(z3.Implies(self.has_it, Requests.of(other).has_it))

    def __ge__(self, other: Any) -> bool:
        return Requests.of(other) <= self

    def __or__(self, more: Any) -> Requests:
        more = Requests.of(more)
        return Requests(z3.Or(self.has_it, more.has_it), z3.Or(self.some, more.some))

    def __sub__(self, less: Any) -> Requests:
        less = Requests.of(less)
        left = path().fresh("others are left", z3.BoolSort())
        some = z3.And(self.some, z3.Or(left, z3.Not(less.some)))
        return Requests(z3.And(self.has_it, z3.Not(less.has_it)), some)

    __ror__ = __or__


class Earlier:
    """Rounds of heartbeats before the last one that are under way: one of them stands for all."""

    __class__ = property(lambda self: tuple)

    def __init__(self, one: Any) -> None:
        """If there are any, this is one."""
        self.one, self.some = one, z3.Bool("an earlier round is under way")

    def __iter__(self) -> Iterator[Any]:
        if path().decide(self.some):
            yield self.one

    @staticmethod
    def of(rounds: Any) -> list[tuple[Term, Any]]:
        """The rounds, each with the condition under which it is there."""
        if type(rounds) is Earlier:
            return [(rounds.some, rounds.one)]
        return [(z3.BoolVal(True), each) for each in rounds]
