"""Compare the quorums of ``spec.quorum`` with majorities, which are what Raft uses."""

from functools import cache
from itertools import combinations, product

from model_check.core.values import show
from spec.quorum import may_commit, may_elect
from spec.state import ServerId

MOST_SERVERS = 9
"""The largest cluster that the checker accepts."""


@cache
def unusual_quorums(size: int) -> tuple[str, ...]:
    """Describe each kind of quorum that is not just the majorities, in a cluster of this size."""
    subsets = _subsets(size)
    voters = subsets[-1]
    majorities = [some for some in subsets if 2 * len(some) > size]
    found = []
    for verb, is_enough in (("elect", may_elect), ("commit", may_commit)):
        quorums = [some for some in subsets if is_enough(some, voters)]
        if quorums != majorities:
            fewest = min(map(len, quorums), default=size + 1)
            is_any = quorums == [some for some in subsets if len(some) >= fewest]
            found.append(f"{'any' if is_any else 'certain'} {fewest} of {size} servers {verb}")
    return tuple(found)


def disjoint_quorums() -> str:
    """Describe an election quorum that avoids another quorum, in the smallest cluster with one."""
    for size in range(1, MOST_SERVERS + 1):
        subsets = _subsets(size)
        voters = subsets[-1]
        electing = [some for some in subsets if some and may_elect(some, voters)]
        for verb, is_enough in (("elect", may_elect), ("commit", may_commit)):
            others = [some for some in subsets if some and is_enough(some, voters)]
            for one, other in product(electing, others):
                if one.isdisjoint(other):
                    return f"of {size} servers, {show(one)} can elect while {show(other)} {verb}"
    return ""


def _subsets(size: int) -> list[frozenset[ServerId]]:
    """Return all sets of the servers of a cluster, the smallest first."""
    voters = [ServerId(i) for i in range(1, size + 1)]
    return [frozenset(some) for n in range(size + 1) for some in combinations(voters, n)]
