"""Finds the settings of a server that are well-formed, but probably not what the operator meant."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from impl.config.address import ConfigError
from impl.config.memory_budget import SMALLEST_BUDGET, Shares, available_memory
from impl.config.settings import Settings

LONGEST_USUAL_HEARTBEAT_S = 10.0
"""A heartbeat of this length or more was probably meant in milliseconds."""


def check_addresses(settings: Settings) -> None:
    """Raise ``ConfigError`` if two members have one address, which cannot work."""
    for (one, address), (other, same) in combinations(settings.members, 2):
        if address == same:
            raise ConfigError(f"members {one} and {other} are both at {address}: correct members")


def check_budget(settings: Settings) -> None:
    """Raise ``ConfigError`` if the limits would derive from a budget that cannot be kept."""
    if settings.budget > (available := available_memory()):
        raise ConfigError(f"memory-budget exceeds the {available >> 20}M that there are: lower it")
    if settings.budget < SMALLEST_BUDGET and settings.maxmemory == "auto":
        raise ConfigError(
            f"a node cannot stay within {settings.budget >> 20}M of memory: give it "
            f"{SMALLEST_BUDGET >> 20}M, or set maxmemory to run it at your own risk"
        )


def over_budget(settings: Settings) -> str:
    """Return a warning if the given quota does not fit into the budget, or the empty string."""
    if settings.budget >= SMALLEST_BUDGET and settings.quota <= Shares.of(settings.budget).keys:
        return ""
    return (
        f"with maxmemory {settings.quota >> 20}M the node may need more than its "
        f"{settings.budget >> 20}M of memory: give it more"
    )


def probable_mistakes(settings: Settings, max_value: int) -> Iterator[str]:
    """Yield a warning for each doubtful setting. ``max_value`` is the store's own limit."""
    if settings.max_value > max_value:
        yield f"max-value is above {max_value >> 20}M, which not all commands support: lower it"
    if settings.heartbeat >= LONGEST_USUAL_HEARTBEAT_S:
        yield (
            f"heartbeat is {settings.heartbeat:g} seconds, so a failover takes even longer: for "
            "milliseconds, write ms after each timer"
        )


def slow_heartbeat(settings: Settings) -> str:
    """Return a warning if the timers leave little margin for delays, or else the empty string."""
    heartbeat, timeout = settings.heartbeat, settings.election_timeout_min
    if round(timeout / heartbeat, 2) >= 3:
        return ""
    return (
        f"heartbeat {heartbeat:g}s is more than a third of election-timeout-min, so a short delay "
        f"can depose the leader: lower it to {timeout / 4:g}s"
    )


def open_access(settings: Settings) -> str:
    """Return a warning if remote clients need no credential, or else the empty string."""
    if settings.listen_clients.is_loopback or settings.password_file or settings.cacert:
        return ""
    return (
        f"anyone who can reach {settings.listen_clients} can read and delete all data: set "
        "password-file, or cacert for client certificates"
    )
