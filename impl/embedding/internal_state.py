"""The library's own replicated state: leases, code versions and membership requests."""

from __future__ import annotations

from dataclasses import dataclass, field

from impl.embedding.commands import command, now

KEPT_OUTCOMES = 16


@dataclass
class Grant:
    """One holder's lease on a lock, with its fencing token and expiry time."""

    token: int
    label: str
    limit: int
    ends_at: float


@dataclass
class Coordination:
    """The library's own replicated state: lock leases, code versions and membership requests."""

    grants: dict[str, dict[str, Grant]] = field(default_factory=dict)
    """By the name of the lock, and then by holder."""
    last_token: int = 0
    commands: dict[int, dict[str, list[int]]] = field(default_factory=dict)
    """The commands in each member's code, with the versions of their parameters."""
    changes: dict[str, tuple[list[str], float]] = field(default_factory=dict)
    """The membership changes that wait for the leader, each with its deadline."""
    outcomes: dict[str, str] = field(default_factory=dict)
    """Why each of the last changes was refused; empty if it was made."""

    def holders(self, name: str, at: float) -> dict[str, Grant]:
        """Return the leases of a lock that have not ended at a given time."""
        return {holder: g for holder, g in self.grants.get(name, {}).items() if g.ends_at > at}

    @command
    def acquire(self, name: str, holder: str, label: str, limit: int, ttl_s: float) -> int | None:
        """Grant or extend a lease, and return its fencing token; ``None`` if the lock is taken.

        Tokens follow the time, so that they keep growing after an older backup is restored.
        """
        held = self.holders(name, now())
        if others := [grant.limit for grant in held.values() if grant.limit != limit]:
            raise ValueError(
                f"the semaphore {name!r} is held with the limit {others[0]}, not {limit}"
            )
        if holder not in held:
            if len(held) >= limit:
                return None
            self.last_token = max(self.last_token + 1, int(1000 * now()))
            held[holder] = Grant(self.last_token, label, limit, 0.0)
        held[holder].ends_at = now() + ttl_s
        self.grants.pop(name, None)
        self.grants[name] = held
        if not self.holders(oldest := next(iter(self.grants)), now()):
            del self.grants[oldest]  # its holders have crashed
        return held[holder].token

    @command
    def renew(self, name: str, holder: str, ttl_s: float) -> bool:
        if grant := self.holders(name, now()).get(holder):
            self.acquire(name, holder, grant.label, grant.limit, ttl_s)
        return grant is not None

    @command
    def release(self, name: str, holder: str) -> None:
        self.grants.get(name, {}).pop(holder, None)
        if not self.holders(name, now()):
            self.grants.pop(name, None)

    @command
    def announce(self, member: int, commands: dict[str, list[int]]) -> None:
        self.commands[member] = commands

    @command
    def request_change(self, request: str, words: list[str], within_s: float) -> None:
        self.changes[request] = words, now() + within_s

    @command
    def finish_change(self, request: str, refusal: str) -> None:
        if self.changes.pop(request, None):
            self.outcomes = dict([*self.outcomes.items(), (request, refusal)][-KEPT_OUTCOMES:])
