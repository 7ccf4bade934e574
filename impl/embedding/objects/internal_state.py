"""The library's own replicated state: leases, code versions and membership requests."""

from dataclasses import dataclass, field
from functools import cached_property
from itertools import takewhile

from impl.embedding.classes.commands import command, now
from impl.embedding.classes.versions import LAG
from impl.locks import PLACE_S, may_enter

KEPT_OUTCOMES = 16


@dataclass
class Grant:
    """One holder's lease on a lock, with its fencing token and expiry time."""

    token: int
    label: str
    limit: int
    ends_at: float


@dataclass
class Waiter:
    """A place in the queue of a lock."""

    limit: int
    ends_at: float


def _by_limit(held: dict[str, Grant]) -> dict[int, int]:
    """Count the holders of a lock by their limit, which ``may_enter`` keeps the same for all."""
    first = next(iter(held.values()), None)
    return {first.limit: len(held)} if first else {}


@dataclass
class Coordination:
    """The library's own replicated state: lock leases, code versions and membership requests."""

    grants: dict[str, dict[str, Grant]] = field(default_factory=dict)
    """By the name of the lock, and then by holder."""
    waiters: dict[str, dict[str, Waiter]] = field(default_factory=dict)
    """Like ``grants``, in the order of their arrival."""
    last_token: int = 0
    commands: dict[int, dict[str, list[int]]] = field(default_factory=dict)
    """The last announcement of each member, in the order of the log; see ``versions``."""
    changes: dict[str, tuple[list[str], float]] = field(default_factory=dict)
    """The membership changes that wait for the leader, each with its deadline."""
    outcomes: dict[str, str] = field(default_factory=dict)
    """Why each of the last changes was refused; empty if it was made."""

    @property
    def lag_ms(self) -> int:
        """How far the log's time is behind the ``now()`` of the user's code; see ``object_time``.

        The last announcement has it. One of release 0.12 has none, and its commands ran without.
        """
        last = next(reversed(self.commands.values()), {})
        return max(last.get(LAG, ()), default=0)

    @cached_property
    def _none_ends_before(self) -> dict[str, float]:
        """A lower bound for the ends of each lock's leases. It is no field, so it is not stored.

        Without it, each request for a semaphore would look at all of its holders.
        """
        return {}

    def holders(self, name: str, at: float) -> dict[str, Grant]:
        """Return the leases of a lock that have not ended at a given time."""
        grants = self.grants.get(name, {})
        if at < self._none_ends_before.get(name, 0.0):
            return grants
        return {holder: grant for holder, grant in grants.items() if grant.ends_at > at}

    def has_place(self, name: str, holder: str, at: float) -> bool:
        """Return whether a waiter is in the queue of a lock at a given time."""
        waiter = self.waiters.get(name, {}).get(holder)
        return waiter is not None and waiter.ends_at > at

    def is_turn_of(self, name: str, holder: str, limit: int, at: float) -> bool:
        """Return whether a request may enter a lock at a given time. Raises ``ValueError``."""
        queue = self.waiters.get(name, {})
        earlier = (queue[other] for other in takewhile(holder.__ne__, queue))
        held = _by_limit(self.holders(name, at))
        return may_enter(name, limit, held, (w.limit for w in earlier if w.ends_at > at))

    @command
    def acquire_in_turn(
        self, name: str, holder: str, label: str, limit: int, ttl_s: float
    ) -> int | None:
        """Do what ``acquire`` does if it is the request's turn, and otherwise queue the request."""
        for each in name, next(iter(self.waiters), name):  # the oldest queue may be abandoned
            self._drop_lapsed_places(each)
        if not self.has_place(name, holder, now()):
            self._leave_queue(name, holder)
        if holder in self.holders(name, now()) or self.is_turn_of(name, holder, limit, now()):
            self._leave_queue(name, holder)
            return self.acquire(name, holder, label, limit, ttl_s)
        self.waiters[name] = self.waiters.pop(name, {})
        self.waiters[name][holder] = Waiter(limit, now() + PLACE_S)
        return None

    def _drop_lapsed_places(self, name: str) -> None:
        queue = self.waiters.get(name, {})
        while queue and not self.has_place(name, first := next(iter(queue)), now()):
            self._leave_queue(name, first)

    def _leave_queue(self, name: str, holder: str) -> None:
        queue = self.waiters.get(name, {})
        if queue.pop(holder, None) and not queue:
            del self.waiters[name]

    @command
    def keep_places(self, places: list[tuple[str, str]]) -> None:
        for name, holder in places:
            if self.has_place(name, holder, now()):
                self.waiters[name][holder].ends_at = now() + PLACE_S

    @command
    def acquire(self, name: str, holder: str, label: str, limit: int, ttl_s: float) -> int | None:
        """Grant or extend a lease, and return its fencing token; ``None`` if the lock is taken.

        Tokens follow the time, so that they keep growing after an older backup is restored.
        """
        held = self.holders(name, now())
        is_free = may_enter(name, limit, _by_limit(held), ahead=())
        if holder not in held:
            if not is_free:
                return None
            self.last_token = max(self.last_token + 1, int(1000 * now()))
            held[holder] = Grant(self.last_token, label, limit, 0.0)
        held[holder].ends_at = now() + ttl_s
        self.grants.pop(name, None)
        self.grants[name] = held
        bound = self._none_ends_before.get(name, 0.0)
        if bound <= now():
            bound = min(grant.ends_at for grant in held.values())
        self._none_ends_before[name] = min(bound, held[holder].ends_at)
        self._forget_if_free(next(iter(self.grants)))  # the oldest lock's holders may have crashed
        return held[holder].token

    def _forget_if_free(self, name: str) -> None:
        if not self.holders(name, now()):
            self.grants.pop(name, None)
            self._none_ends_before.pop(name, None)

    @command
    def renew(self, name: str, holder: str, ttl_s: float) -> bool:
        if grant := self.holders(name, now()).get(holder):
            self.acquire(name, holder, grant.label, grant.limit, ttl_s)
        return grant is not None

    @command
    def release(self, name: str, holder: str) -> None:
        self._leave_queue(name, holder)
        self.grants.get(name, {}).pop(holder, None)
        self._forget_if_free(name)

    @command
    def announce(self, member: int, commands: dict[str, list[int]]) -> None:
        if LAG in commands and (lag_ms := max([self.lag_ms, *commands[LAG]])):
            commands[LAG] = [lag_ms]
        self.commands.pop(member, None)
        self.commands[member] = commands

    @command
    def request_change(self, request: str, words: list[str], within_s: float) -> None:
        self.changes[request] = words, now() + within_s

    @command
    def finish_change(self, request: str, refusal: str) -> None:
        if self.changes.pop(request, None):
            self.outcomes = dict([*self.outcomes.items(), (request, refusal)][-KEPT_OUTCOMES:])
