"""CONFIG: what programs ask, and set, by the names of Redis.

The settings of a node are in its own files. What programs set here concerns memory, files and time
limits that work differently in a node, so it is remembered and has no effect.
"""

from __future__ import annotations

from collections.abc import Sequence

from impl.machine import Failure
from impl.redis.commands.data import SYNTAX, Refused, shown
from impl.store.glob import matches
from impl.store.store import DATABASES

MAX_LENGTH = 1000
"""Of a value that is remembered."""
_NO_EFFECT = {
    **dict.fromkeys(("save", "client-output-buffer-limit", "notify-keyspace-events"), ""),
    **dict.fromkeys(
        ("maxmemory", "maxmemory-clients", "timeout", "latency-monitor-threshold"), "0"
    ),
    **dict.fromkeys(("stop-writes-on-bgsave-error", "rdbcompression", "rdbchecksum"), "yes"),
    **dict.fromkeys(("activedefrag", "lazyfree-lazy-expire", "lazyfree-lazy-user-del"), "no"),
    "maxmemory-policy": "noeviction",
    "maxmemory-samples": "5",
    "client-query-buffer-limit": "1073741824",
    "repl-backlog-size": "1048576",
    "slowlog-log-slower-than": "10000",
    "slowlog-max-len": "128",
    "tcp-keepalive": "300",
    "lua-time-limit": "5000",
    "busy-reply-threshold": "5000",
    "loglevel": "notice",
    "hz": "10",
}
_FIXED = {
    **dict.fromkeys(("cluster-enabled", "daemonize", "replica-read-only", "slave-read-only"), "no"),
    **dict.fromkeys(("bind", "dir", "replicaof", "slaveof"), ""),
    "appendonly": "yes",
    "appendfsync": "always",
    "databases": f"{DATABASES}",
}


class RedisConfig:
    """Of one node; ``fixed`` are further settings that cannot be changed."""

    def __init__(self, **fixed: object) -> None:
        self._fixed = _FIXED | {name: str(value) for name, value in fixed.items()}
        self._set = dict(_NO_EFFECT)

    def get(self, patterns: Sequence[bytes]) -> dict[bytes, bytes]:
        """``CONFIG GET pattern...``."""
        known = {name.encode(): value.encode() for name, value in (self._fixed | self._set).items()}
        lowered = [pattern.lower() for pattern in patterns]
        return {name: known[name] for name in known if any(matches(p, name) for p in lowered)}

    def set(self, words: Sequence[bytes]) -> str:
        """``CONFIG SET name value ...``: all or nothing."""
        if len(words) % 2:
            raise Refused(SYNTAX)
        wanted: dict[str, str] = {}
        for word, value in zip(words[::2], words[1::2], strict=True):
            name, text = shown(word).lower(), value.decode(errors="replace")
            if name not in self._fixed | self._set:
                problem = "Unknown option or number of arguments for CONFIG SET"
                raise Refused(Failure("ERR", f"{problem} - '{shown(word)}'"))
            problem = "duplicate parameter" if name in wanted else ""
            if len(text) > MAX_LENGTH:
                problem = "argument too long"
            if self._fixed.get(name, text) != text:
                problem = "can't set immutable config: see the settings of the node"
            if problem:
                begin = f"CONFIG SET failed (possibly related to argument '{name}')"
                raise Refused(Failure("ERR", f"{begin} - {problem}"))
            wanted[name] = text
        self._set |= {name: text for name, text in wanted.items() if name in self._set}
        return "OK"
