"""Search for a small counterexample to an unproved obligation.

A solver that gives up provides no model. So the query is repeated over a few servers, terms and
indices, with every quantifier expanded, which z3 can decide. A model satisfies all hypotheses
within that domain while its successor violates the lemma, so it refutes the obligation. Without a
model the obligation stays unknown.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import fields
from itertools import product
from typing import Any

import z3

from model_check.raft.proof.interruption import check
from model_check.raft.proof.logic import subterms
from model_check.raft.proof.protocol.theory import Theory, variables
from model_check.raft.proof.prover import (
    MENTIONED,
    Obligation,
    functions_in,
    resource_limit,
    symbolic_state,
)

SIZES = {"Server": 3, "ServerSet": 3, "Value": 2, "Configuration": 1, "Request": 1, "Read": 1}
NUMBERS = [z3.IntVal(i) for i in range(4)]
"""Terms and indices."""


def finite_domain(sort: Any) -> Sequence[Any]:
    """Return the finite domain of a sort."""
    if sort == z3.IntSort():
        return NUMBERS
    name = sort.name()
    return [z3.Const(f"{name[0].lower()}{i + 1}", sort) for i in range(SIZES[name])]


def expand_quantifiers(term: Any, domain: Callable[[Any], Sequence[Any]]) -> Any:
    """Return the term with each quantifier expanded over the ``domain`` of its sort."""
    if not z3.is_quantifier(term):
        inner = [part for part in subterms(term) if z3.is_quantifier(part)]
        return z3.substitute(term, *((part, expand_quantifiers(part, domain)) for part in inner))
    domains = [domain(term.var_sort(v)) for v in range(term.num_vars())]
    cases = [z3.substitute_vars(term.body(), *reversed(at)) for at in product(*domains)]
    if any(map(z3.is_quantifier, subterms(term.body()))):
        cases = [expand_quantifiers(case, domain) for case in cases]
    return z3.And(cases) if term.is_forall() else z3.Or(cases)


def find(theory: Theory, obligation: Obligation, limit_s: float) -> list[str] | None:
    """Return the lines that describe a counterexample, or ``None`` if none is found in time."""
    taken = {action.__name__: action for action in theory.actions}
    if obligation.action not in taken:
        return None
    arguments = [f"a_{name}" for name, _ in variables(taken[obligation.action])]
    s, goal = symbolic_state(theory), obligation.negated_goal
    known = [(name, fact) for name, fact in obligation.hypotheses if name != MENTIONED]
    functions = [getattr(s, field.name) for field in fields(theory.state)]
    asked = [goal, *(fact for name, fact in known if name.startswith("guard"))]
    there = {term.decl().name(): term for term in subterms(*asked) if z3.is_const(term)}
    names = [name for name in sorted(there) if name.startswith(("a_", "the_"))]
    constants = [there[name] for name in dict.fromkeys((*arguments, *names)) if name in there]
    values = [*constants, *(value for f in functions for value in _values(f))]
    solver = z3.Solver()
    solver.set("rlimit", resource_limit(limit_s))
    for value in values:
        if value.sort() != z3.BoolSort():
            solver.add(z3.Or([value == element for element in finite_domain(value.sort())]))
    for fact in (goal, *(fact for _, fact in known)):
        solver.add(expand_quantifiers(fact, finite_domain))
    if check(solver) != z3.sat:
        return None
    read = functions_in(*asked)
    relevant = [function for function in functions if function.name() in read]
    return [*_describe(solver.model(), constants, relevant)]


def _values(function: Any) -> Iterator[Any]:
    """Yield the function applied to each argument tuple of the finite domain."""
    domains = [finite_domain(function.domain(i)) for i in range(function.arity())]
    yield from (function(*at) for at in product(*domains))


def _describe(model: Any, constants: Sequence[Any], functions: Sequence[Any]) -> Iterator[str]:
    """Describe the model: the constants, then the functions' values other than 0 and false."""

    def value(term: Any) -> str:
        found = model.eval(term, model_completion=True)
        if term.sort().name() not in SIZES:
            return str(found)
        return next(str(t) for t in finite_domain(term.sort()) if z3.eq(model.eval(t), found))

    yield from (f"{constant} = {value(constant)}" for constant in constants)
    for function in functions:
        known = [
            f"({', '.join(map(value, term.children()))}) {found}"
            for term in _values(function)
            if (found := value(term)) not in ("False", "0")
        ]
        if known:
            yield f"{function}: {'; '.join(known)}"
