"""Three servers whose clocks follow the rules of ``spec.driver.clock``.

Raft is reduced to its elections and its logs. No step has to happen, so any link may be cut and any
entry may be late. A server may apply each rule at any time, and not only when it is in doubt. Real
time is shared, so the whole cluster is one process. The monotonic clocks read real time, so a pause
shows as a smaller offset. No leader takes the time from the wall clocks.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import combinations, permutations
from types import ModuleType
from typing import Any, NamedTuple

from model_check.core.model import Outcome
from model_check.core.properties import AnyState, Property
from model_check.model.interface import Model
from spec.driver import clock
from spec.driver.clock import Estimate

SERVERS = 3
START = 10
"""The real time at the beginning."""


class Entry(NamedTuple):
    """A log entry, and the real time at which it was stamped."""

    term: int
    stamp: int = 0
    """0 for the entry with which a leader begins."""
    real_time: int = 0


type Log = tuple[Entry, ...]


def time_of(log: Log) -> int:
    """Return the log's time, which never goes back although a stamp may."""
    return max(entry.stamp for entry in log)


def end_of(log: Log) -> tuple[int, int]:
    """Return the term and the index of the last entry."""
    return log[-1].term, len(log)


class Server(NamedTuple):
    """One member."""

    term: int = 1
    log: Log = (Entry(1),)
    leads: bool = False
    estimate: Estimate = Estimate(offset=0, is_known=True)
    prepared: Entry | None = None
    """An entry that is stamped, but not yet appended."""


class Response(NamedTuple):
    """The response to a time request."""

    last_entry: tuple[int, int]
    time: float
    asked_at: int


class Budget(NamedTuple):
    """How many more steps of each bounded kind may be taken."""

    ticks: int
    stamps: int
    faults: int
    late_responses: int


class World(NamedTuple):
    """The state of the model."""

    servers: tuple[Server, ...]
    left: Budget
    now: int = START
    response: Response | None = None
    """A response that is on its way."""

    def changing(self, i: int, **changes: Any) -> World:
        """Return the world with other fields at one server."""
        changed = self.servers[i]._replace(**changes)
        return self._replace(servers=(*self.servers[:i], changed, *self.servers[i + 1 :]))

    def spending(self, kind: str) -> World:
        """Return the world with one step less of a kind in its budget."""
        return self._replace(left=self.left._replace(**{kind: getattr(self.left, kind) - 1}))

    def committed_logs(self) -> Iterator[Log]:
        """Yield the logs that a leader has stored on a majority in its own term."""
        for leader, follower in permutations(self.servers, 2):
            if leader.leads and leader.term == follower.term == follower.log[-1].term:
                yield follower.log


type Steps = Iterator[tuple[str, World]]


# --- Properties ---------------------------------------------------------------------------------


def log_time_never_gains(world: World) -> bool | None:
    """Between two committed entries, the log's time advances by no more than real time."""
    gains = [
        (later.stamp - time_of(log[: i + 1])) - (later.real_time - earlier.real_time)
        for log in world.committed_logs()
        for (i, earlier), (_, later) in combinations(enumerate(log), 2)
        if earlier.stamp and later.stamp
    ]
    return max(gains) <= 0 if gains else None


def estimates_are_bounded(world: World) -> bool:
    """No estimate exceeds the log's time at an entry of its server, plus the real time since."""
    return all(
        server.estimate.offset <= time_of(server.log[: i + 1]) - entry.real_time
        for server in world.servers
        for i, entry in enumerate(server.log)
        if entry.stamp
    )


# --- The model ----------------------------------------------------------------------------------


class ClockModel(Model[World, None, str, None]):
    """The rules of the cluster clock, within bounds.

    A *fault* is a pause, a crash, a step back of the wall clocks, or a snapshot transfer. With
    ``delays``, time may pass while an entry is prepared, and while one response is on its way.
    """

    processes = (0,)

    def __init__(
        self, terms: int = 2, faults: int = 1, delays: bool = False, rules: ModuleType = clock
    ) -> None:
        self._terms, self._delays, self._rules = terms, delays, rules
        self._budget = Budget(ticks=1, stamps=2, faults=faults, late_responses=int(delays))

    def initial_states(self) -> list[tuple[World]]:
        return [(World((Server(),) * SERVERS, self._budget).changing(0, leads=True),)]

    def properties(self) -> list[Property]:
        return [
            Property(name=predicate.__name__, over=(AnyState(),), predicate=predicate)
            for predicate in (log_time_never_gains, estimates_are_bounded)
        ]

    def actions(self, process: int, state: World) -> list[str]:
        return [*self._steps(state)]

    def act(self, process: int, state: World, action: str) -> Outcome[World, None, None]:
        """Sort the servers, which are interchangeable. So their numbers change within a trace."""
        after = self._steps(state)[action]
        servers = sorted(
            after.servers, key=lambda s: (s.term, s.log, s.estimate.offset, s.estimate.is_known)
        )
        return Outcome(state=after._replace(servers=tuple(servers)))

    @lru_cache(1)  # noqa: B019 - the actions of one state are taken in a row
    def _steps(self, world: World) -> dict[str, World]:
        steps = [*self._elections(world), *self._replication(world), *self._time(world)]
        for i in range(SERVERS):
            steps += [*self._faults(world, i), *self._stamps(world, i), *self._responses(world, i)]
        return {name: after for name, after in steps if after != world}

    def _elections(self, world: World) -> Steps:
        term = 1 + max(server.term for server in world.servers)
        for (i, candidate), (j, voter) in permutations(enumerate(world.servers), 2):
            is_latest_leader = candidate.leads and candidate.term == term - 1
            may_win = not is_latest_leader and end_of(candidate.log) >= end_of(voter.log)
            if may_win and term <= self._terms:
                voted = world.changing(j, term=term, leads=False, prepared=None)
                log = (*candidate.log, Entry(term))
                elected = voted.changing(i, term=term, leads=True, log=log, prepared=None)
                yield f"n{j} elects n{i}", elected

    def _replication(self, world: World) -> Steps:
        for (i, leader), (j, follower) in permutations(enumerate(world.servers), 2):
            if leader.leads and leader.term >= follower.term and leader.log != follower.log:
                matching = sum(a == b for a, b in zip(leader.log, follower.log, strict=False))
                log, estimate = leader.log[: matching + 1], follower.estimate
                if stamp := log[-1].stamp:
                    estimate = self._rules.on_entry(estimate, stamp, world.now)
                after = Server(term=leader.term, log=log, estimate=estimate)
                yield f"n{j} gets an entry of n{i}", world.changing(j, **after._asdict())

    def _time(self, world: World) -> Steps:
        if world.left.ticks:
            yield "time passes", _after_tick(world)

    def _faults(self, world: World, i: int) -> Steps:
        if not world.left.faults:
            return
        rules, server, world = self._rules, world.servers[i], world.spending("faults")
        behind = world.changing(i, estimate=rules.adjusted(server.estimate, -1))
        if world.left.ticks:
            yield f"n{i} is paused", _after_tick(behind)
        if server.estimate.is_known:
            yield f"the wall clocks set n{i} back", behind

        def starting_from(term: int, log: Log) -> World:
            estimate = rules.not_before(rules.unknown(world.now), time_of(log), world.now)
            return world.changing(i, **Server(term=term, log=log, estimate=estimate)._asdict())

        yield f"n{i} crashes", starting_from(server.term, server.log)
        for log in world.committed_logs():
            if end_of(log) > end_of(server.log) and log[-1].term >= server.term:
                yield f"n{i} gets a snapshot {end_of(log)}", starting_from(log[-1].term, log)

    def _stamps(self, world: World, i: int) -> Steps:
        server = world.servers[i]
        if server.prepared:
            yield f"n{i} appends its entry", self._append(world, i, server.prepared)
        elif server.leads and server.estimate.is_known and world.left.stamps:
            entry = Entry(server.term, int(world.now + server.estimate.offset), world.now)
            world = world.spending("stamps")
            yield f"n{i} stamps an entry", self._append(world, i, entry)
            if self._delays:
                yield f"n{i} prepares an entry", world.changing(i, prepared=entry)

    def _append(self, world: World, i: int, entry: Entry) -> World:
        server = world.servers[i]
        estimate = _unraised(self._rules.on_own_entry(server.estimate, entry.stamp, world.now))
        return world.changing(i, estimate=estimate, log=(*server.log, entry), prepared=None)

    def _responses(self, world: World, i: int) -> Steps:
        """Yield the steps in which a server responds, or gets the response that is on its way."""
        server = world.servers[i]
        if world.response:
            arrived = world._replace(response=None)
            yield from self._receive(arrived, i, "a late response", world.response)
        if server.estimate.is_known:
            response = Response(end_of(server.log), world.now + server.estimate.offset, world.now)
            for j in range(SERVERS):
                yield from self._receive(world, j, f"the time of n{i}", response)
            if world.left.late_responses:
                yield f"n{i} responds", world._replace(response=response).spending("late_responses")

    def _receive(self, world: World, i: int, what: str, response: Response) -> Steps:
        rules, server = self._rules, world.servers[i]
        if rules.covers(response.last_entry, end_of(server.log)):
            rule = rules.on_peer if server.leads else rules.on_leader
            theirs = response.time - world.now, response.time - response.asked_at
            estimate = rule(server.estimate, theirs, world.now)
            estimate = estimate if server.prepared else _unraised(estimate)
            yield f"n{i} gets {what}", world.changing(i, estimate=estimate)


def _after_tick(world: World) -> World:
    return world._replace(now=world.now + 1).spending("ticks")


def _unraised(estimate: Estimate) -> Estimate:
    """Forget ``raised_to``, which matters only while an entry is prepared, to merge states."""
    return Estimate(offset=estimate.offset, is_known=estimate.is_known)
