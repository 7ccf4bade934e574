"""Predicts the results of commands on keys that the node has sent, which saves their round trips.

The node still executes every command, only later. It alone checks limits and records changes. A
script that has met a limit changes nothing, so it does not matter how far it has gone meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from impl.machine import Result, decode_result
from impl.store.data.database import KEY_BYTES, MAX_RESULT_BYTES
from impl.store.data.dry_run import LimitExceeded
from impl.store.data.limits import StoreLimits
from impl.store.data.store import KeyValueStore
from impl.store.redis.commands.data import COMMANDS, Refused
from impl.store.redis.scripts.messages import Answer, Progress, Records, Start

CALL_BYTES = 500
"""What a predicted command counts towards the unsent bytes, besides its arguments."""

_store = KeyValueStore(StoreLimits(history_bytes=1 << 40, shards=1))
"""Its database 0 has the known keys of the database that the running script has selected."""


class Prediction:
    """The commands of one script."""

    def __init__(self, start: Start, ask: Callable[[Progress], Answer]) -> None:
        self._job, times, revision, records, self._max_unsent_bytes = start
        self._ask = ask
        self.unsent: list[list[bytes]] = []
        self._keys: set[bytes] = set()
        self._unsent_bytes = self._key_bytes = 0
        timeline, self._database = _store.timeline, _store.database(0)
        timeline.time_ms, timeline.skew_ms, timeline.clock_ms = times
        timeline.revision, timeline.number = revision, 0  # all its changes get the next revision
        self._database.drop()
        self._learn(records)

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
                result = _store.execute(0, command.operation(args))
                _store.timeline.forget((0, 0))  # before it encodes a long value
                self.unsent.append(args)
                self._unsent_bytes += sum(map(len, args)) + CALL_BYTES
                return result
        return self._send(args)

    def _send(self, call: list[bytes] | None) -> Result:
        answer = self._ask(Progress(self.unsent, call))
        self.unsent, self._unsent_bytes = [], 0
        if answer.limit is not None:
            raise LimitExceeded(answer.limit)
        self._learn(answer.records)
        return decode_result(answer.result)

    def _learn(self, records: Records) -> None:
        if records is None:
            self._database.drop()
            self._keys, self._key_bytes = set(), 0
        for key, record in (records or {}).items():
            self._database.load(key, record)
            self._keys.add(key)
            self._key_bytes += KEY_BYTES + len(key)
