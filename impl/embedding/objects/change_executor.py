"""The leader's side of the requests to change the members, which the log carries.

A leader executes one request at a time, the oldest first. What it decides ends with its term: the
outcome is logged in that term or not at all, and the next leader decides again.
"""

import asyncio
from collections.abc import Iterator

from impl.consensus.health_conditions import Problem
from impl.consensus.member import TICK_S
from impl.consensus.membership.change_commands import MembershipChanges, Refusal
from impl.embedding.objects.dataclass_state_machine import ObjectMachine
from impl.embedding.objects.exactly_once_calls import Caller
from impl.embedding.objects.member_changes import MemberChange
from spec.recovery.identity import member_numbers
from spec.state import Leader, Term

STUCK_S = 10.0
"""How long new members may catch up before that is reported, and removals go first."""


class ChangeExecutor:
    """Follows the pending requests on every member, and executes them on the leader."""

    def __init__(self, machine: ObjectMachine, caller: Caller, changes: MembershipChanges) -> None:
        self._machine, self._caller, self._changes = machine, caller, changes
        self._node = changes.node
        self._seen_at: dict[str, float] = {}
        self._term = Term(0)
        self._begun: set[str] = set()
        """The requests that this member has begun to execute in that term."""
        self._decided: tuple[str, str] | None = None
        """A request with its refusal, if any. That may be in the log already, so it stands."""

    def pending(self) -> dict[str, MemberChange]:
        """Return the requests without an outcome, the oldest first."""
        requests = self._machine.coordination.changes
        now = self._node.clock.now()
        self._seen_at = {request: self._seen_at.get(request, now) for request in requests}
        return {request: MemberChange.decode(words) for request, (words, _) in requests.items()}

    def problems(self) -> Iterator[Problem]:
        """Yield the new members that do not catch up."""
        for request, change in self.pending().items():
            for member, _ in change.added if self._is_stuck(request, change) else ():
                text = (
                    f"n{member} is being added, and has not caught up in {STUCK_S:g} s: check its "
                    f"status, or withdraw it with remove_member({member})"
                )
                yield Problem(kind="unreachable", text=text)

    async def advance(self) -> None:
        """As leader, take the next request to its outcome, or until another one has to go first."""
        if not (self.pending() and self._node.leads):
            return
        if self._term != self._node.server.current_term:
            self._term, self._begun, self._decided = self._node.server.current_term, set(), None
        await self._caller.catch_up()
        if self._decided is None and self._is_settled() and (request := self._next()):
            refusal = await self._execute(request)
            self._decided = None if refusal is None else (request, refusal)
        if self._decided and await self._caller.as_leader(
            self._term, "finish_change", *self._decided
        ):
            self._decided = None

    def _leads(self) -> bool:
        return self._node.leads and self._node.server.current_term == self._term

    def _is_settled(self) -> bool:
        """Return whether this member still leads, and no change is between its two entries."""
        server = self._node.server
        is_committed = server.configuration_index <= server.commit_index
        return self._leads() and server.configuration.new is None and is_committed

    def _is_stuck(self, request: str, change: MemberChange) -> bool:
        has_waited = self._node.clock.now() - self._seen_at[request] > STUCK_S
        return bool(change.added) and has_waited and not change.has_happened(self._node.server)

    def _is_withdrawn(self, request: str) -> bool:
        pending = self.pending()
        later = [*pending.values()][[*pending].index(request) + 1 :]
        return any(other.withdraws(pending[request]) for other in later)

    def _next(self) -> str | None:
        """Return the oldest request, unless another is withdrawn, or a removal may pass it."""
        pending = self.pending()
        first = next(iter(pending), None)
        if first is None or not pending[first].added:
            return first
        removals = [request for request, change in pending.items() if not change.added]
        passing = removals if self._is_stuck(first, pending[first]) else []
        return next(iter([*filter(self._is_withdrawn, pending), *passing]), first)

    async def _execute(self, request: str) -> str | None:
        """Return why a change is refused, nothing if it is made, or ``None`` if that is open."""
        change, (_, deadline) = self.pending()[request], self._machine.coordination.changes[request]
        refusal: str | None
        if change.has_happened(self._node.server):
            return ""
        if self._is_withdrawn(request):
            self._changes.cancel_additions(frozenset(dict(change.added)))
            refusal = "a removal has cancelled it; nothing was changed"
        elif request not in self._begun and self._node.time.now_ms() > 1000 * deadline:
            refusal = "no leader has made the change in time"
        else:
            self._begun.add(request)
            refusal = await self._ask(request, change)
        if change.has_happened(self._node.server):
            return ""
        return None if self._may_still_happen(change) else refusal

    async def _ask(self, request: str, change: MemberChange) -> str | None:
        """Make a change for as long as it is its turn; return why it is refused, if it is."""
        asking = asyncio.create_task(self._changes.ask(change.subcommand, change.arguments))
        try:
            while not asking.done() and self._has_turn(request):
                await asyncio.wait([asking], timeout=TICK_S)
        finally:
            asking.cancel()
        await asyncio.wait([asking])
        try:
            if not asking.cancelled():
                asking.result()
        except Refusal as error:
            code, _, refusal = str(error).partition(" ")
            return refusal if code == "REFUSED" else None
        return None

    def _has_turn(self, request: str) -> bool:
        return self._leads() and self._next() == request and not self._is_withdrawn(request)

    def _may_still_happen(self, change: MemberChange) -> bool:
        """Return whether the rules go on with a change by themselves, despite a refusal."""
        role = self._node.server.role
        target = member_numbers(role.target or frozenset()) if isinstance(role, Leader) else ()
        voters = member_numbers(self._node.server.configuration.old)
        is_awaited = any(member in target and member not in voters for member, _ in change.added)
        return is_awaited or not self._is_settled()
