"""The status of a server, for the command line, the HTTP port and the metrics."""

import resource
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from impl.consensus.health.status import Status


@dataclass(frozen=True, kw_only=True)
class StoreStatus(Status):
    """The status of a member, and of the store and the client port around it."""

    keys: int = 0
    data_bytes: int = 0
    """The bytes that count against ``maxmemory``. A ``maxmemory`` of 0 means no limit."""
    maxmemory: int = 0
    certificates: Mapping[str, float] = field(default_factory=dict)
    """The expiry of each certificate, CA and revocation list, in Unix seconds."""
    clients: int
    open_access: bool = False
    """Whether clients on other machines need neither a password nor a certificate."""


def resident_bytes() -> int:
    """Return the resident memory of this process, or its peak where only that is available."""
    try:
        pages = int(Path("/proc/self/statm").read_bytes().split()[1])
    except OSError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return pages * resource.getpagesize()
