"""Find models with three servers, which show that the hypotheses of a case are consistent."""

from __future__ import annotations

from collections.abc import Iterable

import z3

from model_check.raft.proof.logic import Formula
from model_check.raft.proof.prover import resource_limit
from model_check.raft.proof.timing.system import SERVER, k

SERVERS = z3.Consts("s1 s2 s3", SERVER)
ARE_ALL = z3.And(z3.Distinct(SERVERS), z3.ForAll([k], z3.Or([k == each for each in SERVERS])))


def has_model(formulas: Iterable[Formula], limit_s: float) -> bool:
    """Return whether z3 finds a model of the formulas that has three servers."""
    solver = z3.SimpleSolver()
    solver.set("rlimit", resource_limit(limit_s))
    solver.add(ARE_ALL, *formulas)
    return bool(solver.check() == z3.sat)
