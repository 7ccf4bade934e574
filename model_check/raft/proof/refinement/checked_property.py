"""Refinement as a property that a search checks."""

from model_check.model import AnyStep, Property
from model_check.raft.bounds.setup import Setup
from model_check.raft.model.properties import of_steps
from model_check.raft.proof.protocol.theory import theory_about
from model_check.raft.proof.refinement.abstraction import Abstraction
from model_check.raft.proof.refinement.concrete_steps import refinement_of


def refinement_property(setup: Setup) -> Property:
    """Return the property that each server step refines the abstract protocol."""
    predicate = refinement_of(Abstraction(theory_about(setup).state))
    return Property(
        name="refinement",
        over=(AnyStep(),),
        predicate=of_steps(predicate),
        title="Refinement",
        sentence=" ".join((predicate.__doc__ or "").split()),
    )
