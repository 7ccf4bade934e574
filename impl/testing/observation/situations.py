"""The situations that bugs need. A test that never reaches one says nothing about its code."""

from enum import StrEnum


class Situation(StrEnum):
    """Something rare that has happened in an example."""

    VOTE = "vote granted"
    ELECTION = "leader elected"
    TWO_LEADERS = "two nodes consider themselves leader"
    APPEND = "entries appended"
    COMMIT = "entries committed"
    JOINT_CONFIGURATION = "joint configuration appended"
    TRUNCATION = "log truncated"
    OWN_ENTRY_REPLACED = "former leader's own entry replaced"

    COMPACTION = "log compacted"
    SECOND_PIECE = "snapshot sent in several pieces"
    TRANSFER_RETRY = "snapshot transfer retried"
    INSTALLATION = "snapshot installed"
    RESTART_FROM_SNAPSHOT = "restart from a snapshot"
    EMPTY_START = "start with an empty directory"

    CRASH_WITH_PENDING_WRITE = "crash lost a pending write"
    CRASH_IN_DISK_JOB = "crash inside a disk job"
    WRITE_FAILED = "disk write failed"
    DAMAGE_REFUSED = "corrupt directory refused"

    READ_WAITED = "read waited for apply"
    FORWARD_REFUSED = "forwarded write refused"
    FORWARD_UNKNOWN = "forwarded write with unknown outcome"
    FORWARD_LOCATED = "forwarded write answered by log position"

    # A leader fails during an exchange of several messages, and its successor has served.
    DURING_REPLICATION = "leader replaced while a follower has uncommitted entries"
    DURING_LOG_REPAIR = "leader replaced while it repairs a log"
    DURING_SNAPSHOT = "leader replaced while it sends a snapshot"
    DURING_LONG_MESSAGE = "leader replaced within a long message"
    DURING_FORWARD = "leader replaced during a forwarded write"
    DURING_READ = "leader replaced during a follower's read"
    DURING_TRANSFER = "leader replaced during a leadership transfer"
    DURING_JOINT = "leader replaced in a joint configuration"

    SESSION_RETRY = "session retried a request"
    SESSION_EXPIRED = "session evicted"
    SCRIPT = "script wrote"
    SCRIPT_LIMIT = "script met a limit"
    TRANSACTION_ABORTED = "transaction aborted by WATCH"
    WATCHER_RESUMED = "watcher resumed at another node"
    WATCHER_TRIMMED = "watcher fell behind the history"
    CACHE_INVALIDATED = "cache invalidated"
    QUOTA = "quota refused a write"
    KEY_EXPIRED = "key expired"
    CLOCK_CORRECTED = "cluster clock set back"

    GRACEFUL_STOP = "graceful stop"
    NEW_DISK = "node rejoined with an empty disk"
    BACKUP = "backup saved"
    RESTORE = "cluster restored from a backup"
