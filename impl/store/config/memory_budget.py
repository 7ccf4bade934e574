"""Divides the memory of a server among its keys, its log, its history and its clients."""

import os
from pathlib import Path

from impl.control_groups import memory_limits

RESERVED = 128 << 20
"""The memory of the program and its script workers."""
SMALLEST_BUDGET, SMALLEST_QUOTA = 128 << 20, 8 << 20
"""What a busy node needs even if all values are small, and the keys that this includes."""
KEY_COPIES = 3
"""Further keys take this multiple of their size, with the log and during a snapshot."""
VALUE_COPIES = 24
"""The margin, in largest values, for their copies in buffers, entries, messages and snapshots."""
CONNECTION_BYTES, TLS_CONNECTION_BYTES = 8 << 10, 48 << 10
"""The memory of an idle client's connection."""


class Shares:
    """The limits that fit into a budget. Snapshots and copies make each part take a multiple."""

    def __init__(self, budget: int) -> None:
        spare = max(budget - RESERVED, budget // 4)
        self.keys = spare // 4
        self.log = spare // 32
        self.history = spare // 24
        self.clients = spare // 12
        """For pending commands and unread replies."""
        self.connections = spare // 8

    def max_clients(self, *, uses_tls: bool) -> int:
        """Return how many connections fit."""
        return self.connections // (TLS_CONNECTION_BYTES if uses_tls else CONNECTION_BYTES)


def needed_for(max_value: int) -> int:
    """Return the smallest budget that a node can keep with values of this size.

    ``benchmarks.store.memory`` measures whether it does.
    """
    return SMALLEST_BUDGET + VALUE_COPIES * max_value


def fitting_quota(budget: int, max_value: int) -> int:
    """Return the share of the keys, or less if large values need the room."""
    spare = max(0, budget - needed_for(max_value))
    return min(Shares(budget).keys, SMALLEST_QUOTA + spare // KEY_COPIES)


def available_memory(root: Path = Path("/")) -> int:
    """Return the memory of the container, or else of the machine."""
    machine = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limits = memory_limits(root / "proc", root / "sys/fs/cgroup")
    return min([machine, *(limit.total for limit in limits)])
