"""All obligations of the abstract protocol, by theory: what ``prove`` proves without flags."""

from collections.abc import Callable, Iterator
from itertools import chain

from model_check.raft.proof import history, quorums, reductions, rounds
from model_check.raft.proof.protocol.theory import THEORIES
from model_check.raft.proof.prover import Obligation, obligations, with_z3

OTHER_PROOFS: dict[str, tuple[str, Callable[[], Iterator[Obligation]]]] = {
    history.NAME: ("elections, votes and commits are final", history.obligations),
    "quorums": ("quorums of finite sets intersect", quorums.obligations),
    "reductions": (
        "dropping and merging messages, sorting steps by round, and frozen forms are sound",
        lambda: chain(reductions.obligations(), rounds.obligations()),
    ),
}
"""The proofs that are not the inductive invariant of a theory. They are selected like one."""
THEORY_NAMES = (*THEORIES, *OTHER_PROOFS)
AMPLE_LIMIT_S = 5
"""Enough for each obligation, as ``make check-all`` shows. A false one may use all of it."""


def obligations_of(theory: str) -> Iterator[Obligation]:
    return OTHER_PROOFS[theory][1]() if theory in OTHER_PROOFS else obligations(THEORIES[theory])


def first_open(theory: str) -> str:
    """Return the name of the first obligation of a theory that Z3 does not prove, if any."""
    solve = with_z3(limit_s=AMPLE_LIMIT_S)
    return next((o.name for o in obligations_of(theory) if solve(o).status != "proved"), "")
