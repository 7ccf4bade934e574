"""The public classes for writing a model.

``interface`` has ``Model``, ``temporal`` goals, liveness properties and fairness, and
``diagram_style`` what diagrams show. ``omission`` describes what a check leaves out.
``guard`` validates what the methods of a model return, and ``main_module`` lets a program that
defines one be imported. The quantifiers and properties are those of the core.
"""

from model_check.core.errors import ModelError
from model_check.core.model import AnyOutcome, Outcome, Outcomes
from model_check.core.properties import (
    AllFacts,
    AllMessages,
    AllStates,
    AllWhere,
    AnyFact,
    AnyMessage,
    AnyState,
    AnyStep,
    Property,
    Quantifier,
    Sent,
    Witness,
)
from model_check.model.diagram_style import Cell, Look
from model_check.model.interface import AnyModel, Channel, Model
from model_check.model.omission import Omission
from model_check.model.temporal import Eventually, Goal, StepGroup

__all__ = [
    "AllFacts",
    "AllMessages",
    "AllStates",
    "AllWhere",
    "AnyFact",
    "AnyMessage",
    "AnyModel",
    "AnyOutcome",
    "AnyState",
    "AnyStep",
    "Cell",
    "Channel",
    "Eventually",
    "Goal",
    "Look",
    "Model",
    "ModelError",
    "Omission",
    "Outcome",
    "Outcomes",
    "Property",
    "Quantifier",
    "Sent",
    "StepGroup",
    "Witness",
]
