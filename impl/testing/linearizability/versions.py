"""The versions of the store: its state after each command of the committed log."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import starmap
from math import inf

from impl.consensus.membership.address_book import WithAddresses
from impl.consensus.node.requests.writes import ADDRESS_PREFIX
from impl.machine import Result
from impl.store.data.database import EXPIRY_BYTES, Record
from impl.store.data.revisions import Event
from impl.store.data.store import KeyValueStore
from impl.testing.linearizability.reference import Place, Version, size_of
from impl.testing.observation.committed_log import CommittedLog
from impl.testing.observation.taps import tap


class Versions(list[Version]):
    """Applies each entry to a store of its own as soon as any node has committed it."""

    store: KeyValueStore

    def __init__(self, log: CommittedLog) -> None:
        super().__init__()
        self.events: list[Event] = []
        """All changes, in order."""
        self.restored: set[int] = set()
        """The numbers of the versions with which a restored cluster begins."""
        self._changed: list[Place] = []
        self._begin(0, log.load(()))
        log.on_begin.append(self._restore)
        log.on_entry.append(self._apply)

    def _restore(self, index: int, machine: WithAddresses) -> None:
        self.restored.add(len(self))
        self._begin(index, machine)

    def _begin(self, index: int, machine: WithAddresses) -> None:
        assert isinstance(machine.machine, KeyValueStore)
        self._index, self._machine, self.store = index, machine, machine.machine
        self._records = records_of(self.store)
        tap(self.store.timeline, "note", self._note)
        tap(self.store, "apply", self._apply_one_by_one)
        self._add()

    def _apply(self, index: int, time_ms: int, commands: Sequence[bytes]) -> None:
        if len({command.startswith(ADDRESS_PREFIX) for command in commands}) > 1:
            raise AssertionError(f"the store gets an entry in pieces: that at index {index}")
        self._index = index
        self._machine.apply(time_ms, commands)
        self._check_summaries()

    def _check_summaries(self) -> None:
        """Check what the store keeps about all of its keys, and what the reference relies on."""
        deadlines = [record.expires_at for record in self._records.values() if record.expires_at]
        used = sum(starmap(size_of, self._records.items())) + EXPIRY_BYTES * len(deadlines)
        counted, due = self.store.used_bytes, self.store.next_due()
        assert counted == used, f"the quota is miscounted: {counted} bytes instead of {used}"
        first = min(deadlines, default=inf)
        assert (due or inf) <= first, f"an expiry is overlooked: {first} precedes {due}"

    def _apply_one_by_one(
        self, apply: Callable[..., list[Result]], time_ms: int, commands: Sequence[bytes]
    ) -> list[Result]:
        return apply(time_ms, _Announced(commands, self._add))

    def _note(
        self, note: Callable[..., int], database: int, key: bytes, value: bytes | None
    ) -> int:
        number, revision = self.store.timeline.number, note(database, key, value)
        # The empty key stands for a database that is dropped as a whole, which trims all watchers.
        places = [(database, key)] if key else [*self._records]
        self.events += [Event(revision, number, each, value, at) for at, each in places]
        self._changed += places
        return revision

    def _add(self) -> None:
        store, timeline = self.store, self.store.timeline
        if self._changed:
            changed = {at: store.database(at[0]).records.get(at[1]) for at in self._changed}
            self._records = {at: new for at, new in (self._records | changed).items() if new}
            self._changed.clear()
        add = partial(Version, self._records, self._index, timeline.time_ms, timeline.skew_ms)
        self.append(add(timeline.revision, store.used_bytes))


def records_of(store: KeyValueStore) -> dict[Place, Record]:
    """Return all records of a store, also those that have expired."""
    return {
        (number, key): record
        for number in store.key_counts
        for shard in store.database(number).records
        for key, record in shard.items()
    }


class _Announced(list[bytes]):
    """Commands that call a function before the first of them is applied, and after each."""

    def __init__(self, commands: Sequence[bytes], announce: Callable[[], None]) -> None:
        super().__init__(commands)
        self._announce = announce

    def __iter__(self) -> Iterator[bytes]:
        self._announce()
        for command in super().__iter__():
            yield command
            self._announce()
