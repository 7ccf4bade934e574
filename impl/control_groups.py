"""The memory limits of Linux control groups, versions 1 and 2, for the server and the checker."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class _Names:
    """The names that one version gives to the files and the statistics of a group."""

    limit: str
    usage: str
    page_cache: tuple[str, ...]


_VERSION_1 = _Names(
    "memory.limit_in_bytes", "memory.usage_in_bytes", ("total_active_file", "total_inactive_file")
)
_VERSION_2 = _Names("memory.max", "memory.current", ("active_file", "inactive_file"))
_UNLIMITED = 1 << 62
"""Version 1 writes a number above this for no limit."""


@dataclass(frozen=True, slots=True)
class MemoryLimit:
    """The limit of one group, in bytes."""

    total: int
    used: int
    """What the group's processes use, without the page cache, which the kernel can reclaim."""


def memory_limits(proc: Path, mounts: Path) -> Iterator[MemoryLimit]:
    """Yield the limits of this process's group and of its ancestors, all of which apply.

    On a real machine, ``proc`` is ``/proc`` and ``mounts`` is ``/sys/fs/cgroup``.
    """
    for folder, names in _own_groups(proc, mounts):
        # A container sees only some of the groups, and version 2 writes "max" for no limit.
        with suppress(OSError, ValueError):
            if (total := int((folder / names.limit).read_bytes())) < _UNLIMITED:
                yield MemoryLimit(total, _used(folder, names))


def _own_groups(proc: Path, mounts: Path) -> Iterator[tuple[Path, _Names]]:
    try:
        lines = (proc / "self/cgroup").read_text("utf-8", "surrogateescape").splitlines()
    except OSError:  # not Linux
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if not controllers or "memory" in controllers.split(","):
            group = Path(path.lstrip("/"))
            for each in (group, *group.parents):
                yield mounts / controllers / each, _VERSION_1 if controllers else _VERSION_2


def _used(folder: Path, names: _Names) -> int:
    """Return a group's usage. Some sandboxes show a limit, but no usage or no statistics."""
    used = 0
    with suppress(OSError, ValueError):
        used = int((folder / names.usage).read_bytes())
        statistics = map(str.split, (folder / "memory.stat").read_text("ascii").splitlines())
        used -= sum(int(size) for name, size in statistics if name in names.page_cache)
    return used
