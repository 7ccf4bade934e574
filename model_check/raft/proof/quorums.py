"""Prove that quorums intersect, for arbitrary finite sets of servers.

The other proofs use this as an axiom for near configurations. Whether finite sets intersect depends
only on the sizes of the regions of their Venn diagram. So each case is one query of linear
arithmetic, with no bound on the number of servers.

As in ``lemmas``, each statement is written once. ``Venn`` turns it into a formula. The tests also
evaluate it on concrete sets, to compare ``is_quorum`` with ``spec.quorum``.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Any

import z3

from model_check.raft.proof.logic import Formula, all_of, implies
from model_check.raft.proof.prover import Obligation

type Name = str
"""A letter that names a set of servers."""
type Sizes = Any
"""An object whose ``size`` method returns the size of the intersection of named sets."""


@dataclass(frozen=True)
class Venn:
    """Symbolic sets, represented by the size of each region of their Venn diagram."""

    names: str = "abcde"

    def regions(self) -> Iterator[tuple[tuple[bool, ...], Any]]:
        """Yield each region's membership in the sets, and its size."""
        for inside in product((False, True), repeat=len(self.names)):
            yield inside, z3.Int("in_" + "".join("01"[b] for b in inside))

    def size(self, *names: Name) -> Any:
        positions = [self.names.index(name) for name in names]
        return z3.Sum(
            [size for inside, size in self.regions() if all(inside[p] for p in positions)]
        )

    def possible(self) -> Any:
        """Return the constraint that no region has a negative size."""
        return z3.And([size >= 0 for _, size in self.regions()])


def is_quorum(s: Sizes, servers: Name, configuration: str) -> Formula:
    """Return whether the servers contain a majority of each set of the configuration (§5.2, §6).

    A configuration is one set, or the old and the new set while it is joint.
    """
    return all_of(*(2 * s.size(servers, voters) > s.size(voters) for voters in configuration))


def meet(s: Sizes, one: str, other: str) -> Formula:
    """Return whether a quorum ``a`` of ``one`` intersects a quorum ``b`` of ``other``."""
    both = all_of(is_quorum(s, "a", one), is_quorum(s, "b", other))
    return implies(both, lambda: s.size("a", "b") > 0)


NEAR = {
    "equal": ("c", "c"),
    "equal_joint": ("cd", "cd"),
    "joint_follows_old": ("c", "cd"),
    "new_follows_joint": ("cd", "d"),
    "siblings": ("cd", "ce"),
}
"""The cases of "near" (``membership``): "cd" follows "c", and "d" follows "cd"."""


def negated(statement: Callable[[Sizes], Formula]) -> Any:
    """Return a formula that is satisfiable if the statement is false for some finite sets."""
    venn = Venn()
    return z3.And(venn.possible(), z3.Not(statement(venn)))


def obligations() -> Iterator[Obligation]:
    """Yield an obligation that quorums intersect for each pair of configurations in ``NEAR``."""
    for name, (one, other) in NEAR.items():
        fails = negated(partial(meet, one=one, other=other))
        yield Obligation("quorums", name, "(finite sets)", (), fails)
