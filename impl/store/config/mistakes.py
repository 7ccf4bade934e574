"""Finds the settings of a server that are well-formed, but probably not what the operator meant."""

from collections.abc import Iterator
from itertools import combinations
from math import ceil

from impl.consensus.config.address import ConfigError
from impl.store.config.memory_budget import (
    SMALLEST_BUDGET,
    VALUE_COPIES,
    available_memory,
    fitting_quota,
    needed_for,
)
from impl.store.config.settings import StoreSettings
from impl.store.config.sources import ResolvedSettings
from spec.driver.timers import MISSED_AFTER

LONGEST_USUAL_HEARTBEAT_S = 10.0
"""A heartbeat of this length or more was probably meant in milliseconds."""


def check_addresses(settings: StoreSettings) -> None:
    """Raise ``ConfigError`` if two members have one address, which cannot work."""
    for (one, address), (other, same) in combinations(settings.members, 2):
        if address == same:
            raise ConfigError(f"members {one} and {other} are both at {address}: correct members")


def check_budget(settings: StoreSettings) -> None:
    """Raise ``ConfigError`` if a given ``memory-budget`` cannot be kept.

    A small container only gets a warning, since a light load fits into far less.
    """
    if settings.memory_budget is None:
        return
    if settings.memory_budget > (available := available_memory()):
        raise ConfigError(f"memory-budget exceeds the {available >> 20}M that there are: lower it")
    if settings.maxmemory == "auto" and (problem := over_budget(settings)):
        raise ConfigError(problem)


def over_budget(settings: StoreSettings) -> str:
    """Return a warning if the node may exceed its budget, or else the empty string."""
    budget, needed = settings.budget, needed_for(settings.max_value)
    risk = f"the node may need more than its {budget >> 20}M of memory"
    if budget < needed:
        remedy = f"give it {ceil(needed / (1 << 20))}M"
        fitting_kb = (budget - SMALLEST_BUDGET) // VALUE_COPIES >> 10
        if fitting_kb > 0:
            remedy += f", or lower max-value to {fitting_kb}K"
        return f"under a heavy load {risk}: {remedy}"
    if settings.quota > (fitting := fitting_quota(budget, settings.max_value)):
        remedy = f"give it more, or lower maxmemory to {fitting >> 20}M"
        return f"with maxmemory {settings.quota >> 20}M {risk}: {remedy}"
    return ""


def high_defaults(configuration: ResolvedSettings) -> str:
    """Return a warning if defaults are too high for the detected memory, or the empty string."""
    names = ", ".join(name.replace("_", "-") for name in configuration.fitting_defaults())
    if not names:
        return ""
    budget = f"{configuration.settings.budget >> 20}M"
    return (
        f"the defaults of {names} allow a heavy load to take more than {budget} of memory: set "
        f"memory-budget to {budget}, which lowers them"
    )


def probable_mistakes(settings: StoreSettings, max_value: int) -> Iterator[str]:
    """Yield a warning for each doubtful setting. ``max_value`` is the store's own limit."""
    if settings.max_value > max_value:
        yield f"max-value is above {max_value >> 20}M, which not all commands support: lower it"
    if settings.heartbeat >= LONGEST_USUAL_HEARTBEAT_S:
        yield (
            f"heartbeat is {settings.heartbeat:g} seconds, so a failover takes even longer: for "
            "milliseconds, write ms after each timer"
        )


def slow_heartbeat(settings: StoreSettings) -> str:
    """Return a warning if the timers leave little margin for delays, or else the empty string."""
    heartbeat, timeout = settings.heartbeat, settings.election_timeout_min
    if round(timeout / heartbeat, 2) >= 3:
        return ""
    return (
        f"heartbeat {heartbeat:g}s is more than a third of election-timeout-min, so a short delay "
        f"can depose the leader: lower it to {timeout * MISSED_AFTER:g}s"
    )


def open_access(settings: StoreSettings) -> str:
    """Return a warning if remote clients need no credential, or else the empty string."""
    if settings.listen_clients.is_loopback or settings.password_file or settings.cacert:
        return ""
    return (
        f"anyone who can reach {settings.listen_clients} can read and delete all data: set "
        "password-file, or cacert for client certificates"
    )
