"""A replicated dataclass for code without asyncio."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Concatenate, Unpack

from impl.embedding.member.lifecycle import Status
from impl.embedding.options import Options
from impl.embedding.replicated import Replicated
from impl.errors import OutcomeUnknown, StoppedInDoubt
from impl.threaded import Threaded


class Blocking[S](Threaded):
    """A ``Replicated`` whose methods block, with the same arguments and exceptions.

    It starts at once, in a thread of its own, and any thread may use it. It stops at ``close()``,
    at the end of a ``with`` block, or when the process exits. A forked child cannot use it.
    """

    def __init__(
        self,
        kind: type[S],
        *,
        member: int | Sequence[int],
        members: Mapping[int, str],
        data_dir: Path | str,
        **options: Unpack[Options],
    ) -> None:
        self._inner = Replicated(kind, member=member, members=members, data_dir=data_dir, **options)
        super().__init__(self._inner.__aenter__)

    def call[**P, R](
        self, method: Callable[Concatenate[S, P], R], /, *args: P.args, **named: P.kwargs
    ) -> R:
        """Run a command on every member exactly once; see ``Replicated.call``."""
        return self._run(lambda: self._inner.call(method, *args, **named), OutcomeUnknown)

    def read[R](self, query: Callable[[S], R], *, stale: bool = False) -> R:
        """Evaluate ``query`` on the object, and return a copy; see ``Replicated.read``."""
        return self._run(lambda: self._inner.read(query, stale=stale))

    def until[R](self, condition: Callable[[S], R | None], timeout_s: float | None = None) -> R:
        """Wait until ``condition`` returns a true value, and return it. Raises ``TimeoutError``."""
        return self._run(lambda: self._inner.until(condition, timeout_s))

    def add_member(self, member: int, address: str) -> None:
        """Add a member that runs with ``join=True``. Raises ``ChangeRefused``."""
        self._run(lambda: self._inner.add_member(member, address), StoppedInDoubt)

    def remove_member(self, member: int) -> None:
        """Remove a member, which may be down, or this one. Raises ``ChangeRefused``."""
        self._run(lambda: self._inner.remove_member(member), StoppedInDoubt)

    def change_members(
        self, *, add: Mapping[int, str] | None = None, remove: Iterable[int] = ()
    ) -> None:
        """Add and remove members in one joint change. Raises ``ChangeRefused``."""
        self._run(lambda: self._inner.change_members(add=add, remove=remove), StoppedInDoubt)

    def take_over(self) -> None:
        """Continue without the other member of a pair; see ``Replicated.take_over``."""
        self._run(self._inner.take_over, StoppedInDoubt)

    def accept_rollback(self) -> None:
        """Continue from restored directories; see ``Replicated.accept_rollback``."""
        self._run(self._inner.accept_rollback, StoppedInDoubt)

    def backup(self, file: Path | str) -> None:
        """Save the state, with every acknowledged write, to a new file for ``restore``."""
        self._run(lambda: self._inner.backup(file))

    def compact(self) -> None:
        """Replace this member's log by a snapshot, so that no restart replays its commands."""
        self._run(self._inner.compact)

    def serve_forever(self) -> None:
        """Wait until the member is closed. Raises ``Stopped`` if it fails or is removed."""
        self._run(self._inner.serve_forever)

    def status(self) -> Status:
        """Return the state of this member, without asking any other."""

        async def status() -> Status:
            return self._inner.status()

        return self._run(status)
