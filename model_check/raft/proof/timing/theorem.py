"""The form of a theorem about time, and the proof obligations of its inductive invariant.

A time bound is a safety property: "something happens by time x" is the invariant ``now <= x`` of
the runs in which it has not happened yet.
"""

import inspect
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, ClassVar

import z3
from z3 import And, Implies, Not, Or

from model_check.raft.proof.logic import Formula, Server
from model_check.raft.proof.prover import INITIALLY, Obligation
from model_check.raft.proof.timing import system
from model_check.raft.proof.timing.election_rule import CANDIDATE, FOLLOWER, LEADER, Kind
from model_check.raft.proof.timing.system import Action, D, Environment, State, a, b, is_up, k, t
from spec.extensions.check_quorum import MAX_MISSED

type Lemmas = dict[str, Formula]
"""Formulas by name. Their variables ``a``, ``b``, ``k`` and ``t`` are universally quantified."""


@dataclass(frozen=True)
class Case:
    """One case of a proof: the goals must follow from the hypotheses, which must be satisfiable."""

    theorem: str
    name: str
    hypotheses: list[Formula]
    goals: Lemmas
    is_possible: bool = True
    """If not, the theorem rules this case out, and that is its goal."""

    def obligations(self) -> Iterator[Obligation]:
        """Yield one obligation for each goal."""
        hypotheses = [(self.name, hypothesis) for hypothesis in self.hypotheses]
        for lemma, goal in self.goals.items():
            denied = And(is_up(a), is_up(b), Not(goal))
            yield Obligation(self.theorem, lemma, self.name, hypotheses, denied, has_triggers=False)


class Theorem(ABC):
    """A theorem. The docstring of a subclass is its statement, and the methods formalise it.

    The docstring contains no number. It names in braces the attributes that the methods use, so
    that the theorem is printed with the bounds that are proved.
    """

    name: ClassVar[str]
    state: ClassVar[Any]
    """An arbitrary state."""
    impossible: ClassVar[tuple[str, ...]] = ()
    """The actions that cannot happen before the theorem ends. All others must be possible."""
    needs: ClassVar[tuple[str, ...]] = ()
    """The obligations of ``refinement`` on which only this theorem depends."""

    @property
    def statement(self) -> str:
        """The theorem in words."""
        template = " ".join((inspect.getdoc(self) or "").split())
        return re.sub(r"\{(\w+)\}", lambda name: written(getattr(self, name[1])), template)

    @abstractmethod
    def assumptions(self) -> list[Formula]:
        """Return the conditions on durations and other constants."""

    @abstractmethod
    def start(self, s: Any) -> list[Formula]:
        """Return the conditions on the first state."""

    @abstractmethod
    def actions(self, s: Any) -> Iterator[Action]:
        """Yield everything that can happen."""

    @abstractmethod
    def ends(self, s: Any, action: Action) -> Formula:
        """Return whether the theorem says nothing about a run from this action on."""

    @abstractmethod
    def conclusion(self, s: Any) -> Formula:
        """Return what holds in every state until then."""

    @abstractmethod
    def lemmas(self, s: Any) -> Lemmas:
        """Return the rest of the inductive invariant. It is no part of the statement."""

    def invariant(self, s: Any) -> Lemmas:
        """Return the conclusion with the lemmas."""
        return {"conclusion": self.conclusion(s), **self.lemmas(s)}

    def cases(self) -> Iterator[Case]:
        """Yield the cases of the induction: the first state, and each action."""
        s, assumed = self.state, quantified(self.assumptions())
        before = self.invariant(s)
        yield Case(self.name, INITIALLY, [*assumed, *quantified(self.start(s))], before)
        known = [*assumed, *quantified(before.values())]
        for action in self.actions(s):
            hypotheses = [*known, *action.guards, Not(self.ends(s, action))]
            if action.name in self.impossible:
                never = {"it does not happen": z3.BoolVal(False)}
                yield Case(self.name, action.name, hypotheses, never, is_possible=False)
                continue
            after = self.invariant(action.after)
            changed = {name: goal for name, goal in after.items() if not goal.eq(before[name])}
            yield Case(self.name, action.name, hypotheses, changed)


def written(term: Formula) -> str:
    """Format a duration, or a condition on durations, such as ``3 Tmax + 5D``."""
    return str(term).replace("*D", "D").replace("*", " ")


def quantified(formulas: Iterable[Formula]) -> list[Formula]:
    """Quantify each conjunct over the variables that are free in it."""
    found = []
    for formula in formulas:
        if z3.is_and(formula):
            found += quantified(formula.children())
        elif free := [each for each in (a, b, k, t) if is_free(each, formula)]:
            are_up = [is_up(each) for each in free if each is a or each is b]
            found.append(z3.ForAll(free, Implies(And(are_up), formula)))
        else:
            found.append(formula)
    return found


def is_free(variable: Any, formula: Formula) -> bool:
    return not z3.substitute(formula, (variable, z3.Const("another", variable.sort()))).eq(formula)


class ElectionTheorem(Theorem, Environment):
    """A theorem about the servers of ``system``."""

    state: ClassVar[Any] = State()

    def actions(self, s: Any) -> Iterator[Action]:
        return system.actions(s, self)

    def well_formed(self, s: State) -> Lemmas:
        """Return what holds in every reachable state, once the timely links are timely."""
        terms, deadlines = [], []
        for kind in Kind:
            message = kind, a, b, t
            owner = b if kind is Kind.PRE_VOTE_GRANTED else a
            terms.append(Implies(s.sent(*message), t <= s.term(owner)))
            is_soon = And(s.now <= s.arrives_by(*message), s.arrives_by(*message) <= s.now + D)
            deadlines.append(Implies(And(s.in_flight(*message), self.is_timely(a, b)), is_soon))
        return {
            "no message is ahead of its server's term": And(terms),
            "timely messages arrive within D": And(deadlines),
            "there are three roles": Or([s.role(a) == r for r in (FOLLOWER, CANDIDATE, LEADER)]),
        }


def for_missed(s: State, n: Server, holds: Callable[[int], Formula]) -> Formula:
    """State something of a server's missed heartbeats by cases, which keeps arithmetic linear."""
    return Or([And(s.missed(n) == count, holds(count)) for count in range(MAX_MISSED)])
