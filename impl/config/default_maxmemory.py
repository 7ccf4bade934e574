"""Derives the default ``maxmemory`` from the memory available to this process."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

RESERVED = 128 << 20
"""The memory reserved for the program, the log and the change history of a small store."""
COPIES = 4
"""A node needs this multiple of its data size, because of the log, snapshots and the allocator."""


def default_maxmemory(root: Path = Path("/")) -> int:
    """Return how much data fits into the container, or else into the machine."""
    limit = min([os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), *_cgroup_limits(root)])
    return max((limit - RESERVED) // COPIES, limit // 16)


def _cgroup_limits(root: Path) -> Iterator[int]:
    """Yield the memory limits of this process's control group (v1 or v2) and of its ancestors."""
    with suppress(OSError):
        for line in (root / "proc/self/cgroup").read_text().splitlines():
            _, controllers, group = line.split(":", 2)
            if controllers and "memory" not in controllers.split(","):
                continue
            mount, name = root / "sys/fs/cgroup" / controllers, Path(group.lstrip("/"))
            for folder in (name, *name.parents):
                file = mount / folder / ("memory.limit_in_bytes" if controllers else "memory.max")
                with suppress(OSError, ValueError):  # hidden in a container, or "max" (no limit)
                    yield int(file.read_text())
