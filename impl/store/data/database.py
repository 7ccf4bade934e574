"""One database of a store: strings that may expire, and Redis' operations on them.

Keys expire by the log's time, so they do on every node at the same position among the commands. No
query reads a clock to decide whether a key exists. A key's revision is that of its last change;
WATCH compares revisions.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, partial
from itertools import islice
from types import MethodType

import msgspec
from sortedcontainers import SortedList

from impl.consensus.background_free import free
from impl.machine import Failure, Result
from impl.store.data import floats
from impl.store.data.cow_map import ShardedMap
from impl.store.data.glob import matcher
from impl.store.data.operations import FIRST, OPERATIONS, Declaration, Stores, read, write
from impl.store.data.revisions import Timeline

MAX_VALUE_BYTES = 8 << 20
"""The maximum size of a value."""
MAX_RESULT_BYTES = 16 << 20
"""The approximate limit on the result of one command or transaction."""
KEY_BYTES, EXPIRY_BYTES = 200, 100
"""The memory that a key takes besides its name and value, and what an expiry adds."""
BACKGROUND_KEYS = 10_000
"""A database with more keys is freed in the background."""
MAX_SCAN = 10_000
"""One SCAN returns at most about this many keys."""
MAX_KEYS = 100_000
"""KEYS refuses to look through more, because the node does nothing else meanwhile."""

NOT_AN_INTEGER = Failure("ERR", "value is not an integer or out of range")
NOT_A_FLOAT = Failure("ERR", "value is not a valid float")
INFINITE = Failure("ERR", "increment would produce NaN or Infinity")
OVERFLOW = Failure("ERR", "increment or decrement would overflow")
TOO_LONG = Failure("ERR", "string exceeds maximum allowed size (proto-max-bulk-len)")
TOO_MUCH = Failure("ERR", f"more than {MAX_RESULT_BYTES} bytes of answers: ask for less at once")
SAME_KEY = Failure("ERR", "source and destination objects are the same")
NO_SUCH_KEY = Failure("ERR", "no such key")

_MIN, _MAX = -(1 << 63), (1 << 63) - 1


class Record(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The value of a key, with its metadata.

    Records form no cycles, so the garbage collector need not visit millions of them.
    """

    value: bytes
    revision: int
    expires_at: int
    """In milliseconds; 0 if it does not expire."""


type Operation = Callable[..., Result]
type Shard = dict[bytes, Record]


def integer(value: bytes) -> int | None:
    """Parse the canonical decimal form of a 64-bit integer; return ``None`` for anything else."""
    if len(value) > 20:
        return None
    try:
        number = int(value)
    except ValueError:
        return None
    return number if b"%d" % number == value and _MIN <= number <= _MAX else None


class Database:
    """The keys of one database. Operations have Redis' names in lower case."""

    def __init__(
        self, number: int, timeline: Timeline, records: ShardedMap[Record] | None = None
    ) -> None:
        self.number = number
        self._timeline = timeline
        self.records = ShardedMap(timeline.limits.shards, records)
        self.due: SortedList[tuple[int, bytes]] = SortedList()
        """The expiry times with their keys, in order."""
        self._omitted = 0
        """How many keys with an expiry are not in ``due``. Only a copy omits any."""
        self._unindexed: list[tuple[int, bytes]] = []
        self._data_bytes = 0
        self.before_change: Callable[[Database, bytes | None, bytes | None], None] | None = None
        """Gets a key (``None`` for all) and its next value, and may raise to prevent the change."""

    @cached_property
    def operations(self) -> dict[str, Operation]:
        """All operations. They are bound on first use, since most copies are never used."""
        bound = {name: self._bound(each) for name, each in OPERATIONS.items()}
        return bound | {"changes": partial(self._timeline.changes, self.number)}

    @cached_property
    def reads(self) -> dict[str, Operation]:
        """The operations that change nothing."""
        names = [name for name, each in OPERATIONS.items() if not each.writes]
        return {name: self.operations[name] for name in (*names, "changes")}

    def _bound(self, declaration: Declaration) -> Operation:
        operation: Operation = MethodType(declaration.method, self)
        version = declaration.since if declaration.writes else FIRST

        def versioned(*arguments: object) -> Result:
            self._timeline.version = max(self._timeline.version, version)
            return operation(*arguments)

        return operation if version == FIRST else versioned

    @property
    def used_bytes(self) -> int:
        """The memory that counts against the quota."""
        expiries = len(self.due) + self._omitted
        return self._data_bytes + KEY_BYTES * len(self.records) + EXPIRY_BYTES * expiries

    def copy(self, timeline: Timeline, until_ms: int, max_expiries: int) -> Database:
        """Return a copy that can remove ``max_expiries`` of the keys that expire by a time."""
        copy = Database(self.number, timeline, self.records)
        if count := min(max_expiries, self.due.bisect_left((until_ms + 1, b""))):
            copy.due.update(islice(self.due, count))
        copy._data_bytes, copy._omitted = self._data_bytes, self._omitted + len(self.due) - count
        return copy

    def undo_of(self, key: bytes | None) -> Callable[[], None]:
        """Return a function that undoes the next change of a key, or the next ``drop``."""
        if key is not None:
            return partial(self.load, key, self.records.get(key))
        return partial(self._replace, self.records, self.due, self._omitted, self._data_bytes)

    def _replace(
        self, records: ShardedMap[Record], due: SortedList, omitted: int, size: int
    ) -> None:
        self.records, self.due, self._omitted, self._data_bytes = records, due, omitted, size

    def _unindex(self, key: bytes, record: Record) -> None:
        """Remove a key that has an expiry from ``due``."""
        listed = len(self.due)
        self.due.discard((record.expires_at, key))
        if len(self.due) == listed:
            self._omitted -= 1

    def load(self, key: bytes, record: Record | None) -> None:
        """Replace or remove the record of a key, without recording a change."""
        if (old := self.records.get(key)) is not None:
            self._data_bytes -= len(key) + len(self.records.pop(key).value)
            if old.expires_at:
                self._unindex(key, old)
        if record is None:
            return
        self.records.put(key, record)
        self._data_bytes += len(key) + len(record.value)
        if record.expires_at:
            self.due.add((record.expires_at, key))

    def image(self) -> Iterator[tuple[int, Shard]]:
        """Return a point-in-time view of the shards, with numbers unique across all databases."""
        first, image = self.records.shards * self.number, self.records.image()
        return ((first + number, shard) for number, shard in image)

    def fill(self, number: int, shard: Shard) -> None:
        """Load one shard of keys from a snapshot. Call ``index_expiries`` after the last one."""
        self.records.fill(number % self.records.shards, shard)
        self._data_bytes += sum(map(len, shard)) + sum([len(r.value) for r in shard.values()])
        self._unindexed += [(r.expires_at, key) for key, r in shard.items() if r.expires_at]

    def index_expiries(self) -> Iterator[None]:
        """Add the keys loaded from a snapshot to ``due``, the index by expiry, in short steps.

        A sample sort is several times faster than random insertions. Shards are filled by hash, so
        every n-th key is a fair sample.
        """
        entries, self._unindexed = self._unindexed, []
        step = self._timeline.limits.sorted_per_step
        pivots = sorted(entries[::step])
        parts: list[list[tuple[int, bytes]]] = [[] for _ in range(len(pivots) + 1)]
        while entries:
            for entry in entries[-step:]:
                parts[bisect_left(pivots, entry)].append(entry)
            del entries[-step:]
            yield
        for part in parts:
            self.due.update(part)
            yield

    def set_back(self, ms: int) -> None:
        """Make all keys expire earlier, because the time was set back by ``ms``."""
        self.due, self._data_bytes = SortedList(), 0
        for number, shard in enumerate(self.records):
            earlier = {
                key: Record(r.value, r.revision, max(1, r.expires_at - ms) if r.expires_at else 0)
                for key, r in shard.items()
            }
            self.fill(number, earlier)
        for _ in self.index_expiries():
            pass

    # --- Changes --------------------------------------------------------------------------------

    def _live(self, key: bytes) -> Record | None:
        """Return the record of a key, unless it has expired."""
        record = self.records.get(key)
        if record is not None and 0 < record.expires_at <= self._timeline.time_ms:
            return None
        return record

    @write(FIRST, Stores.ARGUMENTS, name="set")
    def _put(self, key: bytes, value: bytes, *, expires_at: int = 0) -> Result:
        """Set a key. Every change except a removal goes through this method."""
        if self.before_change is not None:
            self.before_change(self, key, value)
        revision = self._timeline.note(self.number, key, value)
        old = self.records.put(key, Record(value, revision, expires_at))
        if old is None:
            self._data_bytes += len(key) + len(value)
        else:
            self._data_bytes += len(value) - len(old.value)
            if old.expires_at == expires_at:
                return "OK"  # as after each INCR of a rate limiter
            if old.expires_at:
                self._unindex(key, old)
        if expires_at:
            self.due.add((expires_at, key))
        return "OK"

    def _remove(self, key: bytes, record: Record) -> None:
        if self.before_change is not None:
            self.before_change(self, key, None)
        if record.expires_at:
            self._unindex(key, record)
        self._forget(key)

    def _forget(self, key: bytes) -> None:
        self._data_bytes -= len(key) + len(self.records.pop(key).value)
        self._timeline.note(self.number, key, None)

    def count_expired(self) -> int:
        """Return the number of keys that have expired and are not removed yet."""
        return int(self.due.bisect_left((self._timeline.time_ms + 1, b"")))

    def remove_expired(self, limit: int) -> int:
        """Remove up to ``limit`` expired keys, oldest first, and return their number."""
        count = min(limit, self.count_expired())
        for _ in range(count):
            self._forget(self.due.pop(0)[1])
        return count

    # --- Operations that write ------------------------------------------------------------------

    @write(FIRST, Stores.ARGUMENTS)
    def _set_with(
        self,
        key: bytes,
        value: bytes,
        condition: str,
        returns_old: bool,
        expiry: tuple[str, int],
    ) -> Result:
        """Run SET with a condition ("", "NX", "XX") and an expiry ("none", "keep", "in", "at")."""
        old = self._live(key)
        before = None if old is None else old.value
        if condition and (old is None) != (condition == "NX"):
            return before if returns_old else None
        kind, milliseconds = expiry
        if kind == "keep":
            expires_at = 0 if old is None else old.expires_at
        else:
            expires_at = self._timeline.deadline(kind, milliseconds)
        if kind == "at" and expires_at <= self._timeline.time_ms:
            if old is not None:
                self._remove(key, old)
        else:
            self._put(key, value, expires_at=expires_at)
        return before if returns_old else "OK"

    @write(FIRST, Stores.ARGUMENTS)
    def _set_if(
        self, expected: bytes, key: bytes, value: bytes, returns_old: bool, expiry: tuple[str, int]
    ) -> Result:
        """Run SET if the key has the expected value."""
        before = self._get(key)
        if before != expected:
            return before if returns_old else None
        return self._set_with(key, value, "", returns_old, expiry)

    @write(FIRST, Stores.NOTHING)
    def _del_if(self, expected: bytes, key: bytes) -> Result:
        return self._del(key) if self._get(key) == expected else 0

    @write(FIRST, Stores.NOTHING)
    def _del(self, *keys: bytes) -> Result:
        return sum(self._getdel(key) is not None for key in keys)

    @write(FIRST, Stores.NOTHING)
    def _getdel(self, key: bytes) -> Result:
        record = self._live(key)
        if record is None:
            return None
        self._remove(key, record)
        return record.value

    @write(FIRST, Stores.SAME_VALUE)
    def _getex(self, key: bytes, expiry: tuple[str, int]) -> Result:
        """Run GET, and set the key's expiry (kind "in" or "at") or remove it ("none")."""
        record = self._live(key)
        if record is None:
            return None
        kind, milliseconds = expiry
        if kind == "none":
            self._persist(key)
        else:
            self._expire(key, kind, milliseconds, "")
        return record.value

    @write(FIRST)
    def _copy(self, key: bytes, new: bytes, replaces: bool) -> Result:
        record = self._live(key)
        if new == key:
            return SAME_KEY
        if record is None or (self._live(new) is not None and not replaces):
            return 0
        self._put(new, record.value, expires_at=record.expires_at)
        return 1

    @write(FIRST, Stores.SAME_VALUE)
    def _rename(self, key: bytes, new: bytes) -> Result:
        record = self._live(key)
        if record is None:
            return NO_SUCH_KEY
        if new != key:
            self._remove(key, record)
            self._put(new, record.value, expires_at=record.expires_at)
        return "OK"

    @write(FIRST, Stores.SAME_VALUE)
    def _renamenx(self, key: bytes, new: bytes) -> Result:
        if self._live(key) is not None and self._live(new) is not None:
            return 0
        result = self._rename(key, new)
        return 1 if result == "OK" else result

    @write(FIRST, Stores.NOTHING)
    def flush(self) -> Result:
        """Remove all keys. Record each removal for watchers, unless there are too many to keep."""
        if len(self.records) <= self._timeline.limits.flush_events:
            for key, record in [item for shard in self.records for item in shard.items()]:
                self._remove(key, record)
        else:
            if self.before_change is not None:
                self.before_change(self, None, None)
            self._timeline.note(0, b"", None)  # forces watchers to read the keys again
            self._timeline.forget((self._timeline.revision, self._timeline.number - 1))
            self.drop()
        self._timeline.is_flushing = True
        return "OK"

    def drop(self) -> None:
        """Discard all keys without recording changes."""
        shards = self.records.release_shards() if len(self.records) > BACKGROUND_KEYS else []
        self._replace(ShardedMap(self.records.shards), SortedList(), 0, 0)
        if shards:
            free(shards)

    @write(FIRST, Stores.ARGUMENTS)
    def _incr(self, key: bytes, by: int) -> Result:
        record = self._live(key)
        number = 0 if record is None else integer(record.value)
        if number is None:
            return NOT_AN_INTEGER
        number += by
        if not _MIN <= number <= _MAX:
            return OVERFLOW
        self._put(key, b"%d" % number, expires_at=0 if record is None else record.expires_at)
        return number

    @write(FIRST)
    def _incrbyfloat(self, key: bytes, by: bytes) -> Result:
        record = self._live(key)
        number = floats.parse(b"0" if record is None else record.value)
        addend = floats.parse(by)
        if number is None or addend is None:
            return NOT_A_FLOAT
        total = floats.rounded(number + addend)
        if abs(total) >= floats.TOO_LARGE:
            return INFINITE
        value = floats.text(total)
        self._put(key, value, expires_at=0 if record is None else record.expires_at)
        return value

    @write(FIRST)
    def _setrange(self, key: bytes, offset: int, data: bytes) -> Result:
        record = self._live(key)
        value = b"" if record is None else record.value
        if not data:
            return len(value)
        if offset + len(data) > MAX_VALUE_BYTES:
            return TOO_LONG
        value = value[:offset].ljust(offset, b"\0") + data + value[offset + len(data) :]
        self._put(key, value, expires_at=0 if record is None else record.expires_at)
        return len(value)

    @write(FIRST, Stores.LONGER_VALUE)
    def _append(self, key: bytes, data: bytes) -> Result:
        record = self._live(key)
        value = data if record is None else record.value + data
        if len(value) > MAX_VALUE_BYTES:
            return TOO_LONG
        self._put(key, value, expires_at=0 if record is None else record.expires_at)
        return len(value)

    @write(FIRST, Stores.ARGUMENTS)
    def _mset(self, *keys_and_values: bytes) -> Result:
        for key, value in zip(keys_and_values[::2], keys_and_values[1::2], strict=True):
            self._put(key, value)
        return "OK"

    @write(FIRST, Stores.ARGUMENTS)
    def _msetnx(self, *keys_and_values: bytes) -> Result:
        if self._exists(*keys_and_values[::2]):
            return 0
        self._mset(*keys_and_values)
        return 1

    @write(FIRST, Stores.SAME_VALUE)
    def _expire(self, key: bytes, kind: str, milliseconds: int, condition: str) -> Result:
        """Set an expiry: kind "in" or "at"; condition NX, XX, GT, LT, "XX LT" or empty."""
        record = self._live(key)
        if record is None:
            return 0
        expires_at = self._timeline.deadline(kind, milliseconds)
        old = record.expires_at
        passes = {
            "": True,
            "NX": old == 0,
            "XX": old != 0,
            "GT": old != 0 and expires_at > old,
            "LT": old == 0 or expires_at < old,
            "XX LT": old != 0 and expires_at < old,
        }[condition]
        if not passes:
            return 0
        if expires_at <= self._timeline.time_ms:
            self._remove(key, record)
        else:
            self._put(key, record.value, expires_at=expires_at)
        return 1

    @write(FIRST, Stores.SAME_VALUE)
    def _persist(self, key: bytes) -> Result:
        record = self._live(key)
        if record is None or not record.expires_at:
            return 0
        self._put(key, record.value)
        return 1

    @write(7, Stores.NOTHING)
    def _set_skew(self, skew_ms: int) -> Result:
        """Correct the time that clients see, in all databases. Each key keeps its remaining TTL."""
        self._timeline.skew_ms = skew_ms
        return "OK"

    # --- Operations that read -------------------------------------------------------------------

    @read(FIRST, is_cheap=True)
    def _get(self, key: bytes) -> Result:
        record = self.records.get(key)
        if record is None or 0 < record.expires_at <= self._timeline.time_ms:
            return None
        return record.value

    @read(FIRST)
    def _mget(self, *keys: bytes) -> Result:
        values = [self._get(key) for key in keys]
        return values if result_size(values) <= MAX_RESULT_BYTES else TOO_MUCH

    @read(FIRST, is_cheap=True)
    def _exists(self, *keys: bytes) -> Result:
        return sum(self._live(key) is not None for key in keys)

    @read(FIRST)
    def _getrange(self, key: bytes, first: int, last: int) -> Result:
        """Return bytes ``first`` to ``last`` inclusive; negative positions count from the end."""
        record = self._live(key)
        value = b"" if record is None else record.value
        if last < first < 0:
            return b""
        first, last = (max(0, end + len(value) if end < 0 else end) for end in (first, last))
        return value[first : last + 1]

    @read(FIRST, is_cheap=True)
    def _strlen(self, key: bytes) -> Result:
        record = self._live(key)
        return 0 if record is None else len(record.value)

    @read(FIRST, is_cheap=True)
    def _type(self, key: bytes) -> Result:
        return "none" if self._live(key) is None else "string"

    @read(FIRST, is_cheap=True)
    def _pttl(self, key: bytes) -> int:
        """Return the remaining time to live, which depends on the clock as well as the log."""
        record = self._live(key)
        if record is None:
            return -2
        return max(0, record.expires_at - self._timeline.now_ms) if record.expires_at else -1

    @read(FIRST, is_cheap=True)
    def _ttl(self, key: bytes) -> Result:
        left = self._pttl(key)
        return left if left < 0 else (left + 500) // 1000

    @read(FIRST, is_cheap=True)
    def _pexpiretime(self, key: bytes) -> int:
        record = self._live(key)
        if record is None:
            return -2
        return record.expires_at - self._timeline.skew_ms if record.expires_at else -1

    @read(FIRST, is_cheap=True)
    def _expiretime(self, key: bytes) -> Result:
        time_ms = self._pexpiretime(key)
        return time_ms if time_ms < 0 else (time_ms + 500) // 1000

    @read(FIRST)
    def _dbsize(self) -> Result:
        return len(self.records)

    def revision(self, key: bytes) -> int:
        """Return the revision of a key's last change; 0 if it does not exist."""
        record = self._live(key)
        return 0 if record is None else record.revision

    @read(FIRST)
    def _revisions(self, *keys: bytes) -> Result:
        return [self.revision(key) for key in keys]

    def _live_keys(self, shard: Shard) -> list[bytes]:
        """Return the keys of a shard that have not expired."""
        now = self._timeline.time_ms
        return [key for key, record in shard.items() if not 0 < record.expires_at <= now]

    @read(FIRST, takes_keys=False)
    def _keys(self, pattern: bytes) -> Result:
        if len(self.records) > MAX_KEYS:
            return Failure("ERR", f"there are more than {MAX_KEYS} keys: use SCAN")
        passes = matcher(pattern)
        return [key for shard in self.records for key in self._live_keys(shard) if passes(key)]

    @read(FIRST)
    def _randomkey(self, draw: int) -> Result:
        """Return a key of the first shard that has one, starting at a random shard."""
        for number in range(draw, draw + self.records.shards):
            keys = self._live_keys(self.records.shard(number % self.records.shards))
            if keys:
                return keys[draw % len(keys)]
        return None

    @read(FIRST, takes_keys=False)
    def _scan(self, cursor: int, pattern: bytes | None, count: int) -> Result:
        """Return the next cursor and the keys of whole shards, at least ``count`` if possible."""
        keys: list[Result] = []
        passes = matcher(b"*" if pattern is None else pattern)
        seen = 0
        while cursor < self.records.shards and seen < min(count, MAX_SCAN):
            shard = self.records.shard(cursor)
            cursor += 1
            seen += len(shard)
            keys += [key for key in self._live_keys(shard) if passes(key)]
        return [b"0" if cursor >= self.records.shards else b"%d" % cursor, keys]


def bounded(results: Iterable[Result]) -> Result:
    """Replace a transaction's results by errors once their total size exceeds the limit."""
    kept, remaining = [], MAX_RESULT_BYTES
    for result in results:
        remaining -= result_size(result)
        kept.append(TOO_MUCH if remaining < 0 and isinstance(result, bytes | list) else result)
    return kept


def result_size(result: Result) -> int:
    """Return the bytes of data in a result."""
    if isinstance(result, list):
        return sum(map(result_size, result))
    return len(result) if isinstance(result, bytes) else 0
