"""Membership changes requested by operators, executed one at a time.

Raft decides whether a change is safe. This module also checks availability: it refuses a change if
no quorum of the new members is reachable, because the cluster would stop as soon as the change
began.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from impl.config.address import Address, ConfigError, parse_member, parse_members
from impl.health.checks import unreachable
from impl.member import Member
from impl.membership.address_book import MemberAddresses, WithAddresses, address_command
from impl.node.requests import Done, NotDone, Outcome, Unknown, outcome_of
from spec.fast_replace import replace
from spec.identity import member_numbers, member_of
from spec.quorum import is_quorum
from spec.state import Configuration, Leader, ServerId

log = logging.getLogger("impl.admin.changes")

POLL_S = 0.01
ELECTION_S = 2.0
"""How long a change waits for a leader before it is refused."""
CONNECT_S = 5.0
"""The timeout for connecting to a new member."""


class Refusal(Exception):
    """An error reply: a code, the cause, and the remedy."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(f"{code} {text}")


@dataclass(frozen=True, slots=True)
class _Change:
    """A requested membership change."""

    staying: frozenset[ServerId]
    """The server IDs of the remaining members. The other fields use member numbers."""
    new: Mapping[ServerId, Address]
    cancelled: Mapping[ServerId, Address] = field(default_factory=dict)
    """Learners and rejoining members that must no longer be added."""


@dataclass(eq=False)
class MembershipChanges:
    """Executes membership changes on one node."""

    member: Member
    machine: WithAddresses
    own: Callable[[], MemberAddresses]

    def __post_init__(self) -> None:
        self.node, self.network = self.member.node, self.member.peers
        self._busy = False

    async def ask(self, subcommand: str, words: list[str]) -> dict[str, Any]:
        """Execute ``RAFT MEMBER <what> <words>``. Raises ``Refusal`` or ``ConfigError``."""
        dry_run = bool(words) and words[-1].upper() == "DRYRUN"
        words = words[:-1] if dry_run else words
        await self.require_leadership()
        current = self.node.server.configuration
        match subcommand, words:
            case "LEARN", [place]:
                return await self._learner(_parse_one_member(place), dry_run)
            case "ADD", [place]:
                change = self._adding(current, _parse_one_member(place))
            case "PROMOTE", [number]:
                change = self._promoting(current, parse_member(number))
            case "REMOVE", [number]:
                change = self._removing(current, member := parse_member(number))
                if not change.staying:
                    raise Refusal("REFUSED", f"n{member} is the last member: a cluster needs one")
            case "REPLACE", [number, place]:
                removed = self._removing(current, parse_member(number))
                added = self._adding(current, _parse_one_member(place))
                change = _Change(removed.staying, added.new, removed.cancelled)
            case _:
                raise Refusal("ERR", f"MEMBER {subcommand} is not known or has the wrong arguments")
        return await self._change(current, change, dry_run)

    async def require_leadership(self) -> None:
        """Raise ``Refusal`` unless this node is the leader. Wait for an election to end first."""
        await wait_until(lambda: self.node.leads or self.leader_address(), ELECTION_S)
        if not self.node.leads:
            if address := self.leader_address():
                raise Refusal("NOTLEADER", address.decode())
            raise Refusal("NOLEADER", self.member.health.refusal().reason)

    def leader_address(self) -> bytes | None:
        """Return the leader's address for clients, if it is known."""
        leader = self.node.leader
        if leader == self.member.settings.member:
            place: MemberAddresses | None = self.own()
        else:
            place = self.machine.book.get(leader) if leader is not None else None
        return str(place.clients).encode() if place and place.clients else None

    async def propose(self, *commands: bytes) -> Outcome:
        """Propose commands, and wait for their outcome."""
        return await outcome_of(partial(self.node.write, commands))

    def _adding(self, current: Configuration, new: tuple[ServerId, Address]) -> _Change:
        if new[0] in member_numbers(current.old):
            raise Refusal("REFUSED", f"n{new[0]} is a member already")
        if new[1].is_wildcard:
            raise Refusal(
                "REFUSED", f"peers cannot connect to {new[1]}: give the host of n{new[0]}"
            )
        return _Change(current.old, dict([new]))

    def _promoting(self, current: Configuration, member: ServerId) -> _Change:
        place = self.machine.book.get(member)
        if place is None or not place.learner:
            raise Refusal("REFUSED", f"n{member} is not a learner: add it with --learner first")
        return self._adding(current, (member, place.peers))

    def _removing(self, current: Configuration, member: ServerId) -> _Change:
        place = self.machine.book.get(member)
        cancelled = {member: place.peers} if place and place.is_joining else {}
        staying = frozenset(i for i in current.old if member_of(i) != member)
        if staying == current.old and not cancelled:
            raise Refusal("REFUSED", f"n{member} is not a member")
        return _Change(staying, {}, cancelled)

    async def _learner(self, new: tuple[ServerId, Address], dry_run: bool) -> dict[str, Any]:
        change = self._adding(self.node.server.configuration, new)
        await self._reach(change)
        if not dry_run:
            place = MemberAddresses(new[1], learner=True)
            require_done(await self.propose(address_command(new[0], place)))
            self.member.reconciler.tick()
        return {"learner": new[0], "done": not dry_run}

    async def _change(
        self, current: Configuration, change: _Change, dry_run: bool
    ) -> dict[str, Any]:
        if self._busy or current.new is not None:
            raise Refusal("REFUSED", "a membership change is in progress: wait until it completes")
        self._busy = True
        try:
            after = change.staying | await self._reach(change)
            self._require_reachable_quorum(after)
            index = 0
            if not dry_run:
                updates = [
                    address_command(m, MemberAddresses(address))
                    for m, address in change.cancelled.items()
                ]
                for m, address in change.new.items():  # a learner stays one if this is interrupted
                    is_learner = m in self.machine.book and self.machine.book[m].learner
                    updates.append(address_command(m, MemberAddresses(address, learner=is_learner)))
                if updates:
                    require_done(await self.propose(*updates))
                index = await self._execute(current, after)
        finally:
            self._busy = False
        return {
            "before": sorted(member_numbers(current.old)),
            "quorum_before": len(current.old) // 2 + 1,
            "after": sorted(member_numbers(after)),
            "quorum_after": len(after) // 2 + 1,
            "done": not dry_run,
            "index": index,
        }

    async def _reach(self, change: _Change) -> frozenset[ServerId]:
        """Connect to the new members, so that a wrong address changes nothing; return their IDs."""
        for member, address in change.new.items():
            if self.network.addresses.get(member) != address:
                self.network.add(member, address, is_trial=True)
        server_at = self.member.admission.server_at

        def obstacles() -> list[str]:
            failures = self.network.failures()
            missing = [m for m in change.new if m in failures or server_at(m) is None]
            return [f"n{m} {failures.get(m, 'has not answered')}" for m in missing]

        if not await wait_until(lambda: not obstacles(), CONNECT_S):
            remedy = "start it with --join and check its address; nothing was changed"
            raise Refusal("REFUSED", f"{', '.join(obstacles())}: {remedy}")
        return frozenset(filter(None, map(server_at, change.new)))

    def _require_reachable_quorum(self, after: frozenset[ServerId]) -> None:
        missing = unreachable(self.member, after)
        reached, causes = after - missing.keys(), ", ".join(missing.values())
        if not is_quorum(Configuration(old=after), reached):
            raise Refusal(
                "REFUSED",
                f"only {len(reached)} of the resulting {len(after)} members are reachable, and "
                f"{len(after) // 2 + 1} are needed ({causes}); replace the unreachable ones or "
                "bring them back first",
            )

    async def _execute(self, current: Configuration, after: frozenset[ServerId]) -> int:
        """Request the new configuration, wait until C_new is committed, and return its index.

        New members catch up first. If a catch-up round takes longer than an election timeout, the
        request is repeated, which starts another round (D4.2.1). The change is abandoned if a new
        member stays unreachable.
        """
        node, new, wanted = self.node, after - current.old, Configuration(old=after)
        now = node.clock.now
        term, asked_at, reached_at = node.server.current_term, -math.inf, now()
        while True:
            server = node.server
            if server.configuration == wanted and server.configuration_index <= server.commit_index:
                return server.configuration_index
            if server.current_term != term or not isinstance(server.role, Leader):
                raise Refusal(
                    "UNKNOWN",
                    "the leader changed meanwhile: the change may or may not have happened; "
                    "check `member list`, then retry",
                )
            if server.configuration not in (current, wanted, replace(current, new=after)):
                raise Refusal("REFUSED", "another change came first: check `member list`")
            if server.configuration == current:
                if now() - asked_at > node.timing.election_timeout_s[0]:
                    refusal, asked_at = node.change_membership(after), now()
                    if refusal and server.role.target is None:
                        raise Refusal("REFUSED", f"{refusal}; nothing was changed")
                if not (unreached := ", ".join(unreachable(self.member, new).values())):
                    reached_at = now()
                elif now() - reached_at > CONNECT_S and not node.change_membership(current.old):
                    raise Refusal("REFUSED", f"{unreached}; nothing was changed")
            await asyncio.sleep(POLL_S)


def _parse_one_member(text: str) -> tuple[ServerId, Address]:
    members = parse_members(text)
    if len(members) != 1:
        raise ConfigError(f"{text!r}: give one member, as n=host:port")
    return members[0]


def require_done(outcome: Outcome) -> None:
    """Raise ``Refusal`` unless the outcome of a proposal says that it was executed."""
    match outcome:
        case Done():
            return
        case NotDone(reason=reason, code=code):
            raise Refusal(code, reason)
        case Unknown(reason=reason):
            raise Refusal("UNKNOWN", reason)


async def wait_until(condition: Callable[[], object], within_s: float) -> bool:
    """Poll ``condition`` for at most ``within_s`` seconds, and return whether it became true."""
    with suppress(TimeoutError):
        async with asyncio.timeout(within_s):
            while not condition():
                await asyncio.sleep(POLL_S)
    return bool(condition())
