"""Advise the search that could refute an invariant that stays open. No verdict depends on it."""

from bisect import bisect_left
from collections.abc import Sequence
from functools import partial
from typing import Any

import z3

from model_check.raft.model.declarations import parameters_of
from model_check.raft.proof.interruption import check
from model_check.raft.proof.prover import triggered
from model_check.raft.proof.symbolic.execution.values import Term
from model_check.raft.proof.symbolic.inputs.server import S
from spec.driver.disk import ServerOnDisk
from spec.options import PAPER, SERVER
from spec.properties.base import SpecProperty
from spec.state import Log, Server

SERVERS, TERMS, LOG_LENGTH = 3, 3, 2
"""The bounds of the main job."""
HIGHEST = 2**20
"""The highest bound that is advised."""
WORK = 500_000
"""The resource limit of one query: a fraction of a second."""
FEATURES = {"leases": "leases", "single_server_changes": "single-server"}
"""What ``--with`` needs for the options that neither profile has."""


def search_for(prop: SpecProperty, open_path: Sequence[Term]) -> str:
    """Return the flags of the main job, raised until z3 no longer excludes the open path."""

    def is_enough(functions: Sequence[Any], bound: int) -> bool:
        solver = triggered(seed=0, limit_s=1)
        solver.set("rlimit", WORK)
        solver.add(*open_path, *(at_most(each, bound) for each in functions))
        return bool(check(solver) != z3.unsat)

    def least(usual: int, *functions: Any) -> int:
        high = usual
        while high < HIGHEST and not is_enough(functions, high):
            high *= 2
        return bisect_left(range(high), True, usual, key=partial(is_enough, functions))

    terms, log_length = least(TERMS, S.current_term), least(LOG_LENGTH, S.last_index, S.term_last)
    kinds = [*parameters_of(prop.predicate).values()]
    is_deep = terms + log_length > TERMS + LOG_LENGTH + 1  # then only few servers can be exhausted
    servers = max(kinds.count(Server) + kinds.count(Log), 1 if is_deep else SERVERS)
    features = [prop.feature, FEATURES.get(prop.rule)]
    for feature, function in (
        ("snapshot", S.last_included_index),
        ("membership", S.configuration_index),
    ):
        if not is_enough([function], 0):
            features.append(feature)
    if ServerOnDisk in kinds:
        features.append("parallel-write")
    flags = f"--servers {servers} --terms {terms} --log-length {log_length}"
    if any(features):
        flags += f" --with {','.join(filter(None, features))}"
    if prop.in_force(SERVER) and not prop.in_force(PAPER):
        flags += " --profile server"
    return f"{flags} --property {prop.name}"


def at_most(function: Any, bound: int) -> Term:
    """Return the formula that a function of one argument never exceeds a bound."""
    argument = z3.Const("argument", function.domain(0))
    return z3.ForAll([argument], function(argument) <= bound, patterns=[function(argument)])
