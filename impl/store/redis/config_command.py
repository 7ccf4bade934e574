"""CONFIG GET and CONFIG SET, with Redis' setting names.

``maxmemory`` and ``tracking-table-max-keys`` take effect on this node until it restarts. Settings
that tune only Redis' internals are remembered, since libraries set them. Any other setting accepts
only the value that describes this store, so that no program relies on an effect which it lacks.
"""

import re
from collections.abc import Mapping, Sequence

from impl.store.data.glob import matches
from impl.store.data.store import DATABASES, KeyValueStore
from impl.store.redis.commands.data import SYNTAX, Refused, shown
from impl.store.redis.limits import ClientLimits
from impl.store.redis.watching.tracking_table import TrackingTable

MAX_LENGTH = 1000
"""The longest value that is remembered."""
_TRACKED_KEYS = "tracking-table-max-keys"
_UNITS = {"": 1, "b": 1, "k": 10**3, "m": 10**6, "g": 10**9, "kb": 2**10, "mb": 2**20, "gb": 2**30}
_REMEMBERED = {
    **dict.fromkeys(("stop-writes-on-bgsave-error", "rdbcompression", "rdbchecksum"), "yes"),
    **dict.fromkeys(("activedefrag", "lazyfree-lazy-expire", "lazyfree-lazy-user-del"), "no"),
    "save": "",
    "maxmemory-samples": "5",
    "repl-backlog-size": "1048576",
    "latency-monitor-threshold": "0",
    "slowlog-log-slower-than": "10000",
    "slowlog-max-len": "128",
    "tcp-keepalive": "300",
    "hz": "10",
}
_FIXED = {
    **dict.fromkeys(("cluster-enabled", "daemonize", "replica-read-only", "slave-read-only"), "no"),
    **dict.fromkeys(("bind", "dir", "replicaof", "slaveof"), ""),
    **dict.fromkeys(("client-output-buffer-limit", "notify-keyspace-events"), ""),
    **dict.fromkeys(("lua-time-limit", "busy-reply-threshold"), "2000"),
    "appendonly": "yes",
    "appendfsync": "always",
    "databases": f"{DATABASES}",
    "maxmemory-policy": "noeviction",
    "client-query-buffer-limit": "1073741824",
    "loglevel": "notice",
    "timeout": "0",
}


class RedisConfig:
    """The Redis settings of one node; ``fixed`` adds read-only settings."""

    def __init__(
        self,
        store: KeyValueStore,
        fixed: Mapping[str, int] = {},
        tracking: TrackingTable | None = None,
    ) -> None:
        self._tracking = (
            TrackingTable(0, ClientLimits().tracked_keys) if tracking is None else tracking
        )
        self._store = store
        self._fixed = _FIXED | {name: str(value) for name, value in fixed.items()}
        self._remembered = dict(_REMEMBERED)

    def _all(self) -> dict[str, str]:
        effective = {
            "maxmemory": str(self._store.quota),
            _TRACKED_KEYS: str(self._tracking.max_keys),
        }
        return self._fixed | self._remembered | effective

    def get(self, patterns: Sequence[bytes]) -> dict[bytes, bytes]:
        """Handle ``CONFIG GET pattern...``."""
        known = {name.encode(): value.encode() for name, value in self._all().items()}
        lowered = [pattern.lower() for pattern in patterns]
        return {name: known[name] for name in known if any(matches(p, name) for p in lowered)}

    def set(self, args: Sequence[bytes]) -> str:
        """Handle ``CONFIG SET name value ...``: all settings change, or none."""
        if len(args) % 2:
            raise Refused(SYNTAX)
        wanted: dict[str, str] = {}
        for word, value in zip(args[::2], args[1::2], strict=True):
            name, text = shown(word).lower(), value.decode(errors="replace")
            if name not in self._all():
                problem = "Unknown option or number of arguments for CONFIG SET"
                raise Refused(f"{problem} - '{shown(word)}'")
            problem = "duplicate parameter" if name in wanted else ""
            if len(text) > MAX_LENGTH:
                problem = "argument too long"
            if self._fixed.get(name, text.lower()) != text.lower():
                problem = f"can't set immutable config: it is '{self._fixed[name]}' in this store"
            if name == "maxmemory" and _bytes_in(text) is None:
                problem = "argument must be a memory value"
            if name == _TRACKED_KEYS and not re.fullmatch(r"[0-9]{1,18}", text):
                problem = "argument must be an integer of at least 0"
            if problem:
                begin = f"CONFIG SET failed (possibly related to argument '{name}')"
                raise Refused(f"{begin} - {problem}")
            wanted[name] = text
        self._remembered |= {name: wanted[name] for name in wanted.keys() & _REMEMBERED}
        if "maxmemory" in wanted:
            self._store.quota = _bytes_in(wanted["maxmemory"]) or 0
        if _TRACKED_KEYS in wanted:
            self._tracking.limit_keys(int(wanted[_TRACKED_KEYS]))
        return "OK"


def _bytes_in(text: str) -> int | None:
    """Parse a size as Redis writes it, such as ``100mb``."""
    matched = re.fullmatch(r"([0-9]{1,18})([kmg]?b?)", text.lower())
    return min(int(matched[1]) * _UNITS[matched[2]], 1 << 62) if matched else None
