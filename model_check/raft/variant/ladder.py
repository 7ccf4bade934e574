"""The bounds at which a variant is checked. Each rung exposes bugs that those before it hide."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace
from enum import Enum, auto

from model_check.raft.flags import parse_setup
from model_check.raft.mutants import Mutant
from model_check.raft.setup import Setup
from model_check.raft.variant.scenarios import (
    LATE_CONFIRMATION,
    LEADER_RETURNS,
    READ_IN_ELECTION,
    REPLACED_WRITE,
)


class Need(Enum):
    """How much the answer depends on a rung."""

    OPTIONAL = auto()
    """If it is not exhausted, the verdict says so."""
    REQUIRED = auto()
    """If it is not exhausted, the check is inconclusive."""
    REQUESTED = auto()
    """The user has given these bounds. They are required, however large they are."""


@dataclass(frozen=True, slots=True)
class Rung:
    """One search of the ladder."""

    purpose: str
    flags: str
    need: Need = Need.REQUIRED
    scenario: str = ""
    """The steps after which the search begins, if all runs would be too many."""

    @property
    def setup(self) -> Setup:
        return parse_setup(self.flags)


def bounds(servers: int, terms: int, log_length: int, more: str = "") -> str:
    """Format bounds as flags."""
    return f"--servers {servers} --terms {terms} --log-length {log_length} {more}".strip()


SMALL = (
    Rung("two candidates", bounds(3, 1, 1)),
    Rung("a second leader", bounds(3, 2, 1)),
    Rung("one server", bounds(1, 3, 3)),
    Rung("two servers", bounds(2, 3, 2)),
    Rung("lost writes", bounds(3, 2, 1, "--with parallel-write")),
    Rung("conflicting logs", bounds(3, 2, 2)),
    Rung("entries of older terms", bounds(3, 3, 1)),
    Rung("a no-op on one server", bounds(1, 2, 2, "--profile server")),
    Rung("pipelining", bounds(2, 2, 2, "--profile server")),
    Rung("four servers", bounds(4, 1, 1)),
    Rung("five servers", bounds(5, 1, 1)),
    Rung("a leader returns", bounds(5, 3, 1), Need.OPTIONAL, LEADER_RETURNS),
)
LARGE = (
    Rung("Figure 8", bounds(3, 4, 1), Need.OPTIONAL),
    Rung("two leaders of four", bounds(4, 2, 1), Need.OPTIONAL),
    Rung("several lost writes", bounds(3, 2, 2, "--with parallel-write"), Need.OPTIONAL),
    Rung("longer logs", bounds(2, 3, 3), Need.OPTIONAL),
    Rung("logs repaired twice", bounds(3, 3, 2), Need.OPTIONAL),
    Rung("the server's options", bounds(3, 2, 1, "--profile server"), Need.OPTIONAL),
    Rung("two leaders of five", bounds(5, 2, 1), Need.OPTIONAL),
)
"""The slower rungs. Most bugs that do harm here violate a supporting invariant on a small one."""

TWO_READS = "--with reads --clients 2 --rounds 2"
ALL_WRITES = "--with parallel-write --pending-everywhere"
EXTENSIONS = {
    "parallel-write": (
        Rung("a write is replaced", bounds(3, 2, 1, ALL_WRITES), Need.OPTIONAL, REPLACED_WRITE),
    ),
    "membership": (
        Rung("entries after a change", bounds(2, 2, 4, "--with membership")),
        Rung("a member is replaced", bounds(3, 2, 3, "--with membership")),
        Rung("a cluster shrinks", bounds(4, 2, 3, "--with membership --targets 1"), Need.OPTIONAL),
    ),
    "learners": (Rung("learners", bounds(3, 2, 3, "--with learners")),),
    "single-server": (
        Rung("a single-server change", bounds(3, 2, 2, "--with single-server")),
        Rung("competing changes", bounds(4, 3, 1, "--with single-server"), Need.OPTIONAL),
        Rung("a change is undone", bounds(3, 2, 3, "--with single-server"), Need.OPTIONAL),
    ),
    "pre-vote": (Rung("pre-vote", bounds(3, 2, 1, "--with pre-vote")),),
    "transfer": (Rung("leadership transfer", bounds(3, 2, 1, "--with transfer")),),
    "snapshot": (Rung("snapshots", bounds(3, 2, 2, "--with snapshot --snapshots 2")),),
    "reads": (
        Rung("reads", bounds(3, 2, 1, "--with reads")),
        Rung("a deposed leader reads", bounds(3, 2, 2, "--with reads"), Need.OPTIONAL),
        Rung("a second read", bounds(3, 2, 2, TWO_READS), Need.OPTIONAL, READ_IN_ELECTION),
        Rung("two rounds for reads", bounds(5, 2, 2, TWO_READS), Need.OPTIONAL, LATE_CONFIRMATION),
    ),
    "sessions": (
        Rung("retried commands", bounds(2, 2, 2, "--with sessions --commands 3")),
        Rung("two clients", bounds(3, 2, 1, "--with sessions --clients 2 --commands 1")),
        Rung("interleaved retries", bounds(1, 2, 3, "--with sessions --clients 2")),
    ),
    "leases": (
        Rung("leases", bounds(3, 2, 1, "--with leases")),
        Rung("leases and transfer", bounds(3, 2, 0, "--with leases,transfer")),
    ),
}
"""The rungs that each value of ``--with`` adds."""


def ladder(features: Collection[str], profile: str | None) -> list[Rung]:
    """Return the rungs for Figure 2 and these extensions, with ``profile`` if one is given."""
    extensions = [name for name in EXTENSIONS if name in features]
    rungs = [*SMALL, *(rung for name in extensions for rung in EXTENSIONS[name]), *LARGE]
    if len(features) > 1 and not {"leases", "parallel-write"} <= {*features}:  # no model has both
        together = f"--terms 2 --with {','.join(sorted(features))}"
        rungs.append(Rung("the extensions together", together, Need.OPTIONAL))
    return [_with_profile(rung, profile) for rung in rungs] if profile else rungs


def _with_profile(rung: Rung, profile: str) -> Rung:
    """Set the profile, unless the rung has one, or a scenario: that has the steps of Figure 2."""
    if rung.scenario or "--profile" in rung.flags:
        return rung
    return replace(rung, flags=f"{rung.flags} --profile {profile}")


def rungs_of(mutant: Mutant) -> list[Rung]:
    """Return the bounds at which a mutant is known to fail, so that no answer contradicts them."""
    if harm := mutant.harm:
        return [Rung("the mutant's harm", harm.explore, Need.REQUESTED, harm.schedule)]
    return [Rung("the mutant's bounds", mutant.explore, Need.REQUESTED, mutant.schedule)]
