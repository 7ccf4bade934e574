"""Decides which of a connection's queued commands are executed together."""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import TypeAlias

from impl.redis.command_actions import (
    Action,
    Execute,
    Local,
    LoggedRead,
    Read,
    ReadChanges,
    Rewrite,
    Unparsed,
    Write,
    pack,
)
from impl.redis.fair_scheduling import (
    COPIED_PER_COST,
    MAX_IN_FLIGHT,
)
from impl.store.cost import CopyEstimate
from impl.store.store import KeyValueStore

Backlog: TypeAlias = deque[Action | Unparsed]
"""The commands of a connection that have not begun."""
COPYING = frozenset({Rewrite, Execute})
"""The kinds of writes that can store more than their commands contain."""


def extend_batch(running: list[Action], backlog: Backlog, limit: int) -> None:
    """Extend the batch with following commands of its kind, and local ones, up to a limit.

    Cheap reads between writes join their log entry, which saves a ReadIndex round. They do not
    join after a write that may grow a value, because their results would keep every
    intermediate value in memory.
    """
    kind = next(kind for kind in (Write, Read, Local) if isinstance(running[0], kind))
    capacity = limit - len(running)
    count, may_grow = 0, type(running[0]) in COPYING
    for index, action in enumerate(islice(backlog, capacity)):
        if kind is Write and type(action) is Read:
            if may_grow or not action.is_cheap:
                break
        elif (
            type(action) is ReadChanges
            or not isinstance(action, (kind, Local))
            or (type(action) is Local and action.follows)
        ):
            break
        elif type(action) is not Local or count == index:
            count = index + 1
            may_grow = may_grow or type(action) in COPYING
    for _ in range(count):
        action = backlog.popleft()
        assert not isinstance(action, Unparsed), "it is of no kind yet"
        if type(action) is Read and kind is Write:
            packed = pack(("exec", [], [action.query]))
            action = LoggedRead(action.protocol, packed, action, cached_keys=action.cached_keys)
        running.append(action)


def limit_copying(running: list[Action], backlog: Backlog, store: KeyValueStore) -> int:
    """Shorten a batch that would copy too many bytes; return the cost of what it copies."""
    copied = CopyEstimate(store)
    for count, action in enumerate(running, 1):
        if type(action) is Write:
            copied.note_value(len(action.packed))
        elif type(action) is Rewrite:
            copied.add(action.operation)
        elif type(action) is Execute:
            for step in action.steps:
                copied.add(step)
        if copied.total > COPIED_PER_COST * MAX_IN_FLIGHT:
            backlog.extendleft(reversed(running[count:]))
            del running[count:]
            break
    return copied.total // COPIED_PER_COST
