"""Check that the requests of all clients are linearizable, in the order of the committed log.

The log gives the versions of the store, and each operation has the window of versions that were
the latest between its request and its reply. Then:

* each change of the clients' keys must be the effect of one operation, within its window;
* an operation with a reply must have that effect, or none, and the reference must give its reply;
* a refused operation has no effect, and one with an unknown outcome has one at most;
* the operations of a connection take effect in their order, except that a read may overtake a
  write with an unknown outcome.

Two operations may explain the same change, so the search keeps every assignment that still fits.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Set
from dataclasses import replace
from functools import cache
from itertools import takewhile
from math import ceil
from typing import NamedTuple

from impl.store.data.revisions import Event, Position
from impl.testing.linearizability.reference import (
    Change,
    Outcome,
    Place,
    Reference,
    Version,
)
from impl.testing.linearizability.requests import (
    Error,
    Operation,
    Request,
    Status,
    shown,
    status_of,
)
from impl.testing.linearizability.versions import Versions
from impl.testing.observation.committed_log import CommittedLog
from impl.testing.observation.situations import Situation
from impl.testing.observation.timeline import Timeline
from impl.testing.simulator.small_limits import ExampleLimits

DAY_MS = 86_400_000
CONTEXT = 20
"""A failure shows so many operations at most."""


class Assignment(NamedTuple):
    """One way in which the open operations may have caused the changes so far."""

    done: frozenset[Operation] = frozenset()
    """Those that can have got their reply by now, or no longer take effect."""
    final: frozenset[Operation] = frozenset()
    """Those of them that cannot cause a later change instead, as a FLUSHDB of no keys still can."""

    def without(self, closed: Set[Operation]) -> Assignment:
        """Forget operations that are no longer open."""
        return Assignment(self.done - closed, self.final - closed)


class History:
    """All operations of an example."""

    def __init__(self, log: CommittedLog, limits: ExampleLimits, timeline: Timeline) -> None:
        self._cluster, self._began_ms = log.cluster, log.cluster.loop.true_ms()
        self.limits, self.timeline, self.now = limits, timeline, timeline.now
        self.operations: list[Operation] = []
        self.sessions: set[int] = set()
        """The numbers of the sessions that clients have opened."""
        self.max_lag_ms: int | None = None
        """How far the cluster's time may be behind true time, if no fault can cost it any."""
        self._versions, self._reference = Versions(log), Reference(limits)
        self._named_since: dict[bytes, int] = {}
        """The clients' keys. Others, such as those of a subclass, may change in any way."""
        self._at = 0
        """The version that the search has reached."""
        self._open: dict[Operation, None] = {}
        """The operations that some assignment has not done, in order."""
        self._assignments: set[Assignment] = {Assignment()}
        self._changed_at: dict[Place, int] = {}
        log.on_begin.append(lambda *_: self._allow_second_effects())

    # --- Recording ------------------------------------------------------------------------------

    @property
    def latest(self) -> Version:
        """The store after all committed entries."""
        return self._versions[-1]

    def versions_of_last_entry(self) -> Iterator[Version]:
        """Yield the store after each command of the last committed entry, and before the first."""
        return takewhile(lambda each: each.index == self.latest.index, reversed(self._versions))

    @property
    def restores(self) -> int:
        """How often the cluster was restored from a backup."""
        return len(self._versions.restored)

    def begin(self, request: Request, where: str) -> Operation:
        """Record that a request is sent now."""
        operation = Operation(request, where, len(self._versions) - 1, self.now())
        operation.clock_ms = self._slowest_clock_ms()
        self.operations.append(operation)
        self._open[operation] = None
        for key in request.keys:
            self._named_since.setdefault(key, operation.first)
        return operation

    def end(self, operation: Operation, reply: object) -> None:
        """Record a parsed reply, or the ``OSError`` that came in its place."""
        operation.reply, operation.status = reply, status_of(reply)
        operation.check_limit(self.now(), self.limits.clients)
        if operation.status is Status.ANSWERED:
            operation.last, operation.answered_s = len(self._versions) - 1, self.now()
            took_ms = ceil(1000 * (operation.answered_s - operation.sent_s))
            # Meanwhile a clock may have been set back, or a node with a slower one has started.
            operation.clock_ms = min(operation.clock_ms, self._slowest_clock_ms() - took_ms) - 1
            for situation in _situations_of(operation):
                self.timeline.reach(situation)
        elif operation.status is Status.REFUSED or not operation.request.writes:
            del self._open[operation]

    def _slowest_clock_ms(self) -> int:
        clocks = [node.raft.time for node in self._cluster.nodes if node.task]
        return min((clock.now_ms() for clock in clocks if clock.is_known), default=0)

    def _allow_second_effects(self) -> None:
        """Accept that a client which retries may repeat a write that a restore has undone."""
        for operation in [each for each in self._open if each.where == "impl.client"]:
            if operation.status is Status.PENDING:
                self._open[replace(operation, status=Status.UNKNOWN)] = None

    def events_after(self, position: Position) -> list[Event]:
        """Return the committed changes after a watcher's position."""
        events = self._versions.events
        return events[bisect_right(events, position, key=lambda e: (e.revision, e.number)) :]

    def may_be_trimmed(self, position: Position) -> bool:
        """Return whether the store no longer keeps all changes after a watcher's position."""
        return position < self._versions.store.timeline.dropped

    # --- The search -----------------------------------------------------------------------------

    def check(self) -> None:
        """Check all versions before the oldest pending request. Raises ``AssertionError``."""
        pending = (each.first for each in self._open if each.status is Status.PENDING)
        end = min(pending, default=len(self._versions) - 1)
        while self._at < end:
            self._advance(self._versions[self._at], self._versions[self._at + 1])
            self._at += 1

    def _advance(self, version: Version, following: Version) -> None:
        active = [operation for operation in self._open if operation.first <= self._at]
        outcomes = cache(lambda operation: [*self._outcomes(operation, version)])
        assignments = {self._with_reads(each, active, outcomes) for each in self._assignments}
        due = {operation for operation in active if operation.last <= self._at}
        if not any(due <= each.done for each in assignments):
            unexplained = min((due - each.done for each in assignments), key=len)
            wrong = next(operation for operation in active if operation in unexplained)
            self._fail(f"no version explains the reply of\n{wrong}", [wrong])
        assignments = {each.without(due) for each in assignments if due <= each.done}
        for operation in due:
            del self._open[operation]

        assert following.revision >= version.revision, "the store's revision goes back"
        change = _change_between(version, following)
        if change and self._at + 1 not in self._versions.restored:
            spent = frozenset.intersection(*(each.final for each in assignments)) | due
            writers = [each for each in active if each not in spent and _may_cause(each, change)]
            causes = [each for each in writers if self._causes(each, change, outcomes(each))]
            explained = {
                self._with_write(each, cause)
                for each in assignments
                for cause in causes
                if cause not in each.final and self._is_next(cause, each.done)
            }
            is_own = any(self._named_since.get(key, self._at + 1) <= self._at for _, key in change)
            assignments = explained if is_own else explained | assignments
            if not assignments:
                self._fail(f"no request explains the change to {_describe(change)}", writers)
        self._assignments = _merged(assignments)
        self._note_changes(version, following)

    def _with_reads(
        self,
        assignment: Assignment,
        active: list[Operation],
        outcomes: Callable[[Operation], list[Outcome]],
    ) -> Assignment:
        """Add all operations that get their reply on this version, and change nothing."""
        done = set(assignment.done)
        for operation in active:
            if operation.status is not Status.ANSWERED or operation in done:
                continue
            if self._is_next(operation, done) and (operation.reply, {}) in outcomes(operation):
                done.add(operation)
        return assignment._replace(done=frozenset(done))

    def _causes(self, operation: Operation, change: Change, outcomes: list[Outcome]) -> bool:
        if self._versions[self._at].time_ms < self._earliest_ms(operation):
            return False  # its time to live would count from before it was sent
        if operation.status is Status.UNKNOWN:
            return any(outcome.change == change for outcome in outcomes)
        return Outcome(operation.reply, change) in outcomes

    def _is_next(self, operation: Operation, done: Set[Operation]) -> bool:
        """Return whether the earlier operations of its connection are done."""
        awaited = (e for e in operation.earlier if e.status is Status.ANSWERED and e in self._open)
        return all(earlier in done for earlier in awaited)

    def _with_write(self, assignment: Assignment, write: Operation) -> Assignment:
        """Add a write, after the earlier operations of its connection and before the later ones."""
        final = {write, *(each for each in write.earlier if each in self._open)}
        # The server cannot let a read wait for a write whose outcome it does not know.
        is_known = write.status is Status.ANSWERED
        done = {each for each in assignment.done if not (is_known and write in each.earlier)}
        return Assignment(frozenset(done | final), assignment.final | final)

    def _outcomes(self, operation: Operation, version: Version) -> Iterator[Outcome]:
        may_run, may_abort = self._verdicts_of_watches(operation, version)
        if may_abort:
            yield Outcome(None, {})
        # A key that had expired when the request was sent must not be seen, whatever the log says.
        sent_ms = self._earliest_ms(operation)
        is_outdated = any(version.live(at) != version.live(at, sent_ms) for at in version.records)
        for database in operation.databases if may_run else ():
            outcomes = [*self._reference.outcomes(operation.request, database, version)]
            if is_outdated and operation.status is Status.ANSWERED:
                later = self._reference.outcomes(operation.request, database, version, sent_ms)
                if all(outcome.reply != operation.reply for outcome in later):
                    continue
            yield from outcomes
            if operation.request.kind == "script" and operation.request.writes:
                yield from self._outcomes_without_entry(operation.request, database, version)

    def _outcomes_without_entry(
        self, request: Request, database: int, version: Version
    ) -> Iterator[Outcome]:
        """Yield the outcomes of a script that changes nothing, and so may run at a later time.

        A key that it sets may by then be past its Unix time. Only the log expires the others.
        """
        deadlines = [r.expires_at for at in version.records if (r := version.live(at))]
        tomorrow_ms = max(version.time_ms, int(self._began_ms)) + DAY_MS  # a new log has no time
        latest_ms = min(filter(None, deadlines), default=tomorrow_ms) - 1
        outcomes = [*self._reference.outcomes(request, database, version, latest_ms)]
        return (outcome for outcome in outcomes if not outcome.change)

    def _earliest_ms(self, operation: Operation) -> int:
        """Return a lower bound on the cluster's time when a request was sent."""
        by_nodes = operation.clock_ms if operation.status is Status.ANSWERED else 0
        if self.max_lag_ms is None:
            return by_nodes
        return max(by_nodes, int(self._began_ms + 1000 * operation.sent_s) - self.max_lag_ms)

    def _verdicts_of_watches(self, operation: Operation, version: Version) -> tuple[bool, bool]:
        """Return whether a transaction may run on this version, and whether it may abort."""
        may_run, may_abort = True, False
        for watch in operation.watches:
            places = [(database, watch.request.commands[0][1]) for database in watch.databases]
            changed_at = [self._changed_at.get(place, 0) for place in places]
            may_run &= min(changed_at) <= watch.last
            # The WATCH of a missing key also aborts if the store's history has been trimmed.
            may_abort |= max(changed_at) > watch.first or not all(map(version.live, places))
            may_abort |= watch.status is not Status.ANSWERED
        return may_run, may_abort

    def _note_changes(self, version: Version, following: Version) -> None:
        """Remember the keys that have changed or expired, for WATCH."""
        if following.skew_ms > version.skew_ms:
            self.timeline.reach(Situation.CLOCK_CORRECTED)
        for place in {**version.records, **following.records}:
            if version.live(place) is not following.live(place):
                self._changed_at[place] = self._at + 1
                if version.live(place) and not version.live(place, following.time_ms):
                    self.timeline.reach(Situation.KEY_EXPIRED)

    def _fail(self, problem: str, suspects: Collection[Operation]) -> None:
        version = self._versions[self._at]
        open_ones = [each for each in self._open if each.first <= self._at]
        # Requests with an unknown outcome stay open for ever, so only the latest are shown.
        overlapping = sorted(
            open_ones, key=lambda op: (op in suspects, op.status is not Status.UNKNOWN)
        )
        recent = sorted(overlapping[-CONTEXT:], key=lambda each: each.sent_s)
        state = _describe({at: version.live(at) for at in version.records})
        lines = [f"At index {version.index} the store has {state}.", "The requests that were open:"]
        lines += map(str, recent)
        raise AssertionError("\n".join([f"not linearizable: {problem}", *lines]))


def _merged(assignments: Set[Assignment]) -> set[Assignment]:
    """Merge the assignments that differ only in operations with an unknown outcome.

    Those stay open for ever, so their combinations would multiply. Each stays available unless all
    merged assignments have used it, which accepts more histories, and never fewer.
    """
    merged: dict[Assignment, Assignment] = {}
    for each in assignments:
        answered = each.without({op for op in each.done if op.status is Status.UNKNOWN})
        other = merged.get(answered, each)
        merged[answered] = Assignment(each.done & other.done, each.final & other.final)
    return {*merged.values()}


def _change_between(version: Version, following: Version) -> Change:
    """Return the keys that have changed otherwise than by expiring."""
    if version.records is following.records:
        return {}
    after = {at: following.live(at) for at in {**version.records, **following.records}}
    return {at: new for at, new in after.items() if new != version.live(at, following.time_ms)}


def _may_cause(operation: Operation, change: Change) -> bool:
    """Return whether a request is worth running: it names the changed keys, or removes keys."""
    keys = operation.request.keys
    return operation.request.writes and all(k in keys or not new for (_, k), new in change.items())


def _situations_of(operation: Operation) -> Iterator[Situation]:
    request = operation.request
    if operation.reply == Error("OOM"):
        yield Situation.QUOTA
    elif request.kind == "script" and request.writes:
        yield Situation.SCRIPT_LIMIT if request.ending == "limit" else Situation.SCRIPT
    elif request.kind == "transaction" and operation.reply is None:
        yield Situation.TRANSACTION_ABORTED


def _describe(records: Change) -> str:
    parts = []
    for (database, key), record in sorted(records.items()):
        name = f"{shown(key)} in database {database}" if database else shown(key)
        expiry = f" until {record.expires_at}" if record and record.expires_at else ""
        parts.append(f"{name} = {shown(record.value if record else None)}{expiry}")
    return ", ".join(parts) or "no keys"
