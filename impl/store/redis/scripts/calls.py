"""Executes the commands of one script on its copy of the store, within the script's limits."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import islice, takewhile
from math import inf
from typing import Any

import hiredis
import msgspec

from impl.machine import Failure, Result, encode_result
from impl.store.data.database import KEY_BYTES, MAX_RESULT_BYTES, TOO_LONG, TOO_MUCH, Database
from impl.store.data.dry_run import LimitExceeded, Meter, too_long
from impl.store.data.operations import keys_read
from impl.store.data.preconditions import CLOCK_AHEAD, has_unix_time
from impl.store.data.store import KeyValueStore
from impl.store.redis.command_actions import pack
from impl.store.redis.commands.command_info import find
from impl.store.redis.commands.data import COMMANDS, Operation, Refused, within
from impl.store.redis.commands.server import KNOWN
from impl.store.redis.limits import ClientLimits
from impl.store.redis.scripts.messages import Answer, Job, Moment, Records, Start
from impl.store.redis.session import Session

MAX_CHANGED_BYTES = 16 << 20
"""The limit on a script's changes, which is that of a transaction."""
MAX_EFFECTS_BYTES = 24 << 20
"""The limit on the changes of a script and its reply together, which share a log entry."""
MIN_HELD_BYTES = 32 << 20
"""The lowest limit on the keys that a script has named and the values that it has changed."""
TOO_MANY_CHANGES = Failure("ERR", "the script exceeds the limit on the number or size of writes")


@dataclass(slots=True)
class Effects:
    """What a script that has met no limit has done to its copy."""

    reply: bytes = b""
    changes: list[msgspec.Raw] = field(default_factory=list)
    results: list[Result] = field(default_factory=list)
    names: set[object] = field(default_factory=set)
    """The operations that have changed something, their results, and their names."""
    read_keys: set[bytes] = field(default_factory=set)
    """The keys of the read-only commands that it called."""


@dataclass(frozen=True, slots=True)
class Host:
    """What scripts need of the node on which they run."""

    new_session: Callable[[], Session]
    """Returns a connection for the commands that are not about data, such as INFO and SELECT."""
    is_clock_ahead: Callable[[], bool] = lambda: False
    limits: ClientLimits = field(default_factory=ClientLimits)


class Calls(Meter):
    """The commands of one script. After it has met a limit, none is executed."""

    def __init__(self, job: Job, copy: KeyValueStore, host: Host, following: Iterable[Job]) -> None:
        quota = min(filter(None, (job.quota, copy.quota)), default=inf)
        super().__init__(job.max_value, quota - copy.used_bytes)
        self.job, self._copy, self._host, self._following = job, copy, host, following
        copy.meter, copy.timeline.number = self, 0  # all changes are one revision, as in the log
        self._is_clock_ahead = host.is_clock_ahead()
        self._database = job.database
        self._session: Session | None = None
        self._keys: Sequence[bytes] | None = None
        """The keys of the last command; ``None`` if it has affected all."""
        self._named: set[tuple[int, bytes]] = set()
        self._lengths: dict[tuple[int, bytes | None], int] = {}
        """The length of each value that the script has changed."""
        self._held_bytes = self._changed_bytes = self._result_bytes = 0
        self._effects = Effects()
        self._failure: Failure | None = None

    @property
    def state(self) -> tuple[KeyValueStore, Moment]:
        """Equal at two times only if a script would see the same."""
        line = self._copy.timeline
        return self._copy, (line.time_ms, line.skew_ms, line.clock_ms, line.revision)

    def start(self, count: int) -> Start:
        """Return the message that starts the script, and at most so many of those that follow."""
        following = takewhile(lambda job: job.database == self._database, self._following)
        jobs = [self.job, *islice(following, count)]
        records = self._records([key for job in jobs for key in job.keys])
        return jobs, self.state[1], records, self._host.limits.predicted_bytes

    def answer(self, args: list[bytes] | None) -> Answer:
        """Execute the command that the worker awaits, if any, and return the message for it."""
        self._keys = ()
        result = encode_result(None if args is None else self.execute(args))
        return Answer(result, self._records(self._keys), self._failure)

    def _records(self, keys: Sequence[bytes] | None) -> Records:
        if keys is None:
            return None
        get = self._copy.database(self._database).records.get
        records = {key: get(key) for key in keys}
        size = sum([len(record.value) for record in records.values() if record])
        return records if size <= MAX_RESULT_BYTES // 2 else None

    def end(self, outcome: bytes | Failure) -> Effects | Failure:
        """Return the script's effects, or the first limit that it has met."""
        self._copy.meter = None
        if self._failure is not None:
            return self._failure
        if isinstance(outcome, Failure):
            return outcome
        try:
            self.check_quota()
        except LimitExceeded as exceeded:
            return exceeded.failure
        self._effects.reply = outcome
        room = min(MAX_RESULT_BYTES, MAX_EFFECTS_BYTES - self._changed_bytes)
        fits = len(outcome) + sum(map(len, self._effects.read_keys)) <= room
        return self._effects if fits else TOO_MUCH

    def execute(self, args: list[bytes], *, is_predicted: bool = False) -> Result:
        """Execute a command. An ordinary error is its result. A predicted read is only counted."""
        try:
            return self._failure or self._execute(args, is_predicted)
        except Refused as refused:
            return refused.failure
        except LimitExceeded as exceeded:
            self._failure = exceeded.failure
            return self._failure

    def _execute(self, args: list[bytes], is_predicted: bool) -> Result:
        command = COMMANDS.get(args[0].decode("latin-1").lower())
        if command is None:
            return self._other(args)
        if not command.min_args <= len(args) <= command.max_args:
            return Failure("ERR", "Wrong number of args calling Redis command from script")
        if command.writes and not self.job.may_write:
            return Failure("ERR", "Write commands are not allowed from read-only scripts.")
        operation = command.operation(args)
        self._keys = command.keys_in(args)
        self._hold_names(self._keys)
        if command.writes:
            result = self._write(operation, max(map(len, args)))
        else:
            self._effects.read_keys.update(keys_read(operation))
            result = None if is_predicted else self._copy.execute(self._database, operation)
        if isinstance(result, Failure) and (
            result in (TOO_LONG, TOO_MUCH) or command.name == "keys"
        ):
            raise LimitExceeded(result)  # KEYS fails only if there are too many
        return result

    def _hold_names(self, keys: Sequence[bytes]) -> None:
        for key in keys:
            if (self._database, key) not in self._named:
                self._named.add((self._database, key))
                self._hold(KEY_BYTES + len(key))

    def _write(self, operation: Operation, longest: int) -> Result:
        """Run an operation, and record it if it changes anything."""
        if longest > self.max_value:
            raise LimitExceeded(too_long(longest, self.max_value))
        if self._is_clock_ahead and has_unix_time(operation):
            raise LimitExceeded(Failure("TRYAGAIN", CLOCK_AHEAD))
        events = self._copy.timeline.number
        result = self._copy.execute(self._database, operation)
        if not self._keys:  # a flush, which also invalidates the caches of an empty database
            self._keys = None
        elif self._copy.timeline.number == events:
            return result
        effects, change = self._effects, pack(within(self._database, operation))
        self._changed_bytes += len(change)
        is_full = len(effects.changes) == self._host.limits.script_changes
        if is_full or self._changed_bytes > MAX_CHANGED_BYTES:
            raise LimitExceeded(TOO_MANY_CHANGES)
        self._result_bytes += len(result) if isinstance(result, bytes) else 0
        is_dropped = self._result_bytes > MAX_RESULT_BYTES and isinstance(result, bytes)
        effects.changes.append(msgspec.Raw(change))
        effects.results.append(TOO_MUCH if is_dropped else result)  # as by ``bounded``
        effects.names.add(operation[0])
        return result

    def count(self, database: Database, key: bytes | None, value: bytes | None) -> None:
        """Count a change, also towards the memory of the copy."""
        super().count(database, key, value)
        place, length = (database.number, key), len(value or b"")
        self._hold(length - self._lengths.get(place, 0))
        self._lengths[place] = length

    def _hold(self, size: int) -> None:
        self._held_bytes += size
        if self._held_bytes > (limit := max(self._host.limits.memory, MIN_HELD_BYTES)):
            text = f"the script's keys take more than {limit} bytes: raise max-client-memory"
            raise LimitExceeded(Failure("OOM", text))

    def _other(self, args: list[bytes]) -> Result:
        """Execute a non-data command."""
        if find(KNOWN, args[:1]) is None:
            return Failure("ERR", "Unknown Redis command called from script")
        command = find(KNOWN, args)
        if command is None or {"noscript", "no_multi"} & {*command.flags}:
            return Failure("ERR", "This Redis command is not allowed from script")
        session = self._session = self._session or self._host.new_session()
        session.database = self._database
        reply = session.answer(args)
        if session.database != self._database:
            self._database, self._keys = session.database, None
        reader = hiredis.Reader()
        reader.feed(reply)
        parsed: Any = reader.gets()
        if isinstance(parsed, hiredis.ReplyError):
            return Failure(*str(parsed).split(" ", 1))
        result: Result = parsed.decode() if reply.startswith(b"+") else parsed
        return result
