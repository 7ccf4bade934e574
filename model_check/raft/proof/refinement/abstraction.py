"""Map a server of ``spec`` to the state of the abstract protocol.

The value of an entry is its payload. With joint consensus the value also records the configuration
that governs the entry, and that configuration's origin (``membership``).

The abstract protocol keeps compacted entries, but a server does not. They are unknown here
(``Covered``), so a step must refine the protocol *whatever* they are. ``lemmas_on_concrete_runs``
tracks the true entries.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any

from model_check.raft.proof.logic import UNCLEAR
from model_check.raft.proof.protocol.membership import Governing, JointState
from model_check.raft.proof.protocol.reads import ReadState
from model_check.raft.proof.protocol.snapshots import SnapshotState
from model_check.raft.proof.protocol.state import State
from spec.log import base_index, entry_at
from spec.quorum import is_quorum
from spec.state import Configuration, Entry, Index, Log, Server, Snapshot


class NotRefined(Exception):
    """A step does not refine the abstract protocol; the message says why."""


class NotLocal(Exception):
    """An action read something other than its own server and the incoming message."""


@dataclass(frozen=True, slots=True, eq=False)
class Covered:
    """A placeholder for a field of a compacted entry: equal to itself, and otherwise unknown."""

    field: str
    snapshot: Snapshot
    index: int

    def __eq__(self, other: object) -> Any:
        """Return ``True`` for the same field of the same compacted entry, else ``UNCLEAR``.

        The snapshot that covers the entry must be the same too.
        """
        return True if isinstance(other, Covered) and self._name == other._name else UNCLEAR

    def __ne__(self, other: object) -> Any:
        """Return ``False`` for the same field, entry and snapshot, else ``UNCLEAR``."""
        return False if isinstance(other, Covered) and self._name == other._name else UNCLEAR

    def __le__(self, number: int) -> Any:
        """Compare an index recorded in a compacted entry: it is at most that entry's own index."""
        return True if self.index <= number else UNCLEAR

    def __hash__(self) -> int:
        return hash(self._name)

    @property
    def _name(self) -> tuple[str, int, Snapshot]:
        return self.field, self.index, self.snapshot


@dataclass(frozen=True, slots=True)
class Value:
    """A payload, with the configuration that governs its entry."""

    payload: Any
    by: Governing


@dataclass(frozen=True, slots=True)
class Abstraction:
    """The refinement mapping from concrete servers to the state of one abstract protocol."""

    state: type[State] = State
    first: Configuration | None = None
    """The initial configuration; ``None`` means the server's ``first_configuration``."""

    @property
    def joint(self) -> bool:
        """Return whether the abstract protocol has joint consensus."""
        return issubclass(self.state, JointState)

    @property
    def snapshots(self) -> bool:
        """Return whether logs may be compacted."""
        return issubclass(self.state, SnapshotState)

    @property
    def reads(self) -> bool:
        """Return whether the state includes reads."""
        return issubclass(self.state, ReadState)

    def first_of(self, server: Server) -> Configuration:
        """Return the initial configuration as a server sees it."""
        return server.first_configuration if self.first is None else self.first

    def values(self, server: Server) -> list[Any]:
        """Return the abstract value of each log entry, with placeholders for proof-only fields."""
        covered = self.covered_values(server.log.snapshot)
        return covered + self.following(server, covered, server.log.entries)

    def covered_values(self, snapshot: Snapshot | None) -> list[Any]:
        """Return the unknown values of the entries that a snapshot covers."""
        if snapshot is None:
            return []
        last = snapshot.last_included_index
        values: list[Any] = [Covered("value", snapshot, i) for i in range(1, last + 1)]
        if self.joint:
            unknown = Governing(*(Covered(name, snapshot, last) for name in Governing._fields))
            values[-1] = Value(values[-1], unknown._replace(configuration=snapshot.configuration))
        return values

    def following(self, server: Server, before: list[Any], entries: Iterable[Entry]) -> list[Any]:
        """Return the abstract values of entries that follow those with the values ``before``."""
        found = list(before)
        for entry in entries:
            index = Index(len(found) + 1)
            named = (f"before {entry.term}", index)
            found.append(self.value(server, found[-1] if found else None, entry, index, named))
        return found[len(before) :]

    def value(
        self, server: Server, last: Any, entry: Entry, index: int, history: tuple[Any, Any]
    ) -> Any:
        """Return an entry's abstract value: its payload, and any configuration in force there.

        ``last`` is the value of the previous entry, or ``None``. For a configuration entry,
        ``history`` is the term and index at which the previous configuration was committed.
        """
        if not self.joint:
            return entry.payload
        first = self.first_of(server)
        now = last.by if last else Governing(0, first, 0, first, None, None)
        if isinstance(entry.payload, Configuration):
            now = Governing(index, entry.payload, now.index, now.configuration, *history)
        return Value(entry.payload, now)


STATIC = Abstraction()


def covered_terms(snapshot: Snapshot | None) -> list[Any]:
    """Return the terms of the entries that a snapshot covers; only the last is known."""
    if snapshot is None:
        return []
    last = snapshot.last_included_index
    return [*(Covered("term", snapshot, i) for i in range(1, last)), snapshot.last_included_term]


def entry_term(log: Log) -> Callable[[int], Any]:
    """Return a function from a log index to its term, which is 0 outside the log."""
    covered = covered_terms(log.snapshot)

    def term(index: int) -> Any:
        if 1 <= index <= len(covered):
            return covered[index - 1]
        entry = entry_at(log, Index(index))
        return 0 if entry is None else entry.term

    return term


def known_of(value: Any, server: Server) -> Any:
    """Return what a server knows of an entry's value: no proof-only or compacted part."""
    if not isinstance(value, Value):
        return value
    base = base_index(server.log)
    index = _not_before(value.by.index, base)
    known = (value.payload, index, value.by.configuration)
    if index <= base:
        return known
    return (*known, _not_before(value.by.previous_index, base), value.by.previous)


def _not_before(index: Any, base: int) -> Any:
    return base if (index <= base) is True else index


def with_payload_of(value: Any, entry: Entry) -> Any:
    """Return an entry's abstract value, with the payload of the entry that was actually sent."""
    return replace(value, payload=entry.payload) if isinstance(value, Value) else entry.payload


def functions() -> dict[str, Callable[..., Any]]:
    """Return the accessors of entry values, and the relations between configurations (§6)."""
    return {
        "configuration_index": lambda v: _by(v).index,
        "entry_configuration": lambda v: _by(v).configuration,
        "previous_index": lambda v: _by(v).previous_index,
        "previous_configuration": lambda v: _by(v).previous,
        "previous_commit_term": lambda v: _by(v).commit_term,
        "previous_commit_event": lambda v: _by(v).commit_event,
        "follows": follows,
        "is_near": is_near,
        "is_quorum": lambda servers, c: c is not None and is_quorum(c, servers),
    }


def _by(value: Value | None) -> Governing:
    """Return the configuration in force at an entry, and its origin; a placeholder if no entry."""
    return value.by if value else Governing(0, None, 0, None, None, None)


def follows(c: Configuration, d: Configuration) -> bool:
    """Return whether ``d`` follows ``c``: C_old, then C_old,new, then C_new (§6)."""
    if c.new is None:
        return d.new is not None and d.old == c.old
    return d.new is None and d.old == c.new


def is_near(c: Configuration, d: Configuration) -> bool:
    """Return whether two configurations are equal, consecutive, or follow the same one."""
    siblings = c.new is not None and d.new is not None and c.old == d.old
    return c == d or follows(c, d) or follows(d, c) or siblings
