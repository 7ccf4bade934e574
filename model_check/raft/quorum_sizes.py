"""Compare the quorums of ``spec.quorum`` with majorities, which are what Raft uses."""

from __future__ import annotations

from functools import cache
from itertools import combinations

from spec.quorum import may_commit, may_elect
from spec.state import ServerId


@cache
def unusual_quorums(size: int) -> tuple[str, ...]:
    """Describe each kind of quorum that is not just the majorities, in a cluster of this size."""
    voters = frozenset(map(ServerId, range(1, size + 1)))
    subsets = [frozenset(some) for n in range(size + 1) for some in combinations(voters, n)]
    majorities = [some for some in subsets if 2 * len(some) > size]
    found = []
    for verb, is_enough in (("elect", may_elect), ("commit", may_commit)):
        quorums = [some for some in subsets if is_enough(some, voters)]
        if quorums != majorities:
            fewest = min(map(len, quorums), default=size + 1)
            is_any = quorums == [some for some in subsets if len(some) >= fewest]
            found.append(f"{'any' if is_any else 'certain'} {fewest} of {size} servers {verb}")
    return tuple(found)
