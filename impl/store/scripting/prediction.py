"""Predicts the results of commands on keys that the node has sent, which saves their round trips.

The node still executes every write, only later. It alone checks limits and records changes. A
script that has met a limit changes nothing, so it does not matter how far it has gone meanwhile.
Nor does a later script that has seen its changes: the node ignores that run, and asks for another.
"""

from collections.abc import Callable
from contextlib import suppress

from impl.machine import Failure, Result, decode_result
from impl.store.data.database import KEY_BYTES, MAX_RESULT_BYTES
from impl.store.data.dry_run import LimitExceeded
from impl.store.data.limits import StoreLimits
from impl.store.data.store import KeyValueStore
from impl.store.redis.commands.data import COMMANDS, Refused
from impl.store.redis.scripts.messages import Answer, Job, Progress, Records, Start

CALL_BYTES = 500
"""What a predicted command counts towards the unsent bytes, besides its arguments."""


class Prediction:
    """The commands of a worker's scripts."""

    def __init__(self) -> None:
        self._store = KeyValueStore(StoreLimits(history_bytes=1 << 40, shards=1))
        self._database = self._store.database(0)
        """The known keys of the database that the running script has selected."""

    def start(self, start: Start, ask: Callable[[Progress], Answer]) -> None:
        """Replace all that is known by the state that the node has sent."""
        timeline = self._store.timeline
        _, moment, records, self._max_unsent_bytes = start
        timeline.time_ms, timeline.skew_ms, timeline.clock_ms, timeline.revision = moment
        self._ask, self.has_asked = ask, False
        self._learn(None)
        self._learn(records)

    def begin(self, job: Job) -> None:
        """Go on to the next script."""
        self._job = job
        self.unsent: list[list[bytes]] = []
        self._unsent_bytes = 0
        self._store.timeline.number = 0  # all its changes get the next revision

    def call(self, args: list[bytes]) -> Result:
        """Return the result of a command. Raise ``LimitExceeded``."""
        if self._unsent_bytes > self._max_unsent_bytes:
            self._send(None)
        if self._database.used_bytes + self._key_bytes > MAX_RESULT_BYTES:
            self._learn(None)
        command = COMMANDS.get(args[0].decode("latin-1").lower())
        if command is None or not command.min_args <= len(args) <= command.max_args:
            return self._send(args)
        keys = command.keys_in(args)
        is_known = self._keys.issuperset(keys) if keys else command.name == "time"
        if is_known and (self._job.may_write or not command.writes):
            with suppress(Refused):
                result = self._store.execute(0, command.operation(args))
                if isinstance(result, Failure) and not command.writes:
                    return self._send(args)  # it may be a limit
                self._store.timeline.forget((0, 0))  # before it encodes a long value
                self.unsent.append(args)
                self._unsent_bytes += sum(map(len, args)) + CALL_BYTES
                return result
        return self._send(args)

    def _send(self, call: list[bytes] | None) -> Result:
        answer = self._ask(Progress(self.unsent, call))
        self.unsent, self._unsent_bytes, self.has_asked = [], 0, True
        if answer.limit is not None:
            raise LimitExceeded(answer.limit)
        self._learn(answer.records)
        return decode_result(answer.result)

    def _learn(self, records: Records) -> None:
        if records is None:
            self._database.drop()
            self._keys, self._key_bytes = set[bytes](), 0
        for key, record in (records or {}).items():
            self._database.load(key, record)
            self._keys.add(key)
            self._key_bytes += KEY_BYTES + len(key)
