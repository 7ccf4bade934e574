"""Decide whether a model needs the search without reductions, and say why."""

from itertools import permutations

from model_check.channels.deadlock import checks_deadlock
from model_check.channels.refinement import Refines
from model_check.channels.shared_memory import Threads
from model_check.core.properties import AllFacts, AllMessages, AnyMessage
from model_check.model import AnyModel, Channel, Model
from model_check.model.temporal import Eventually


def describe_channels(model: AnyModel) -> list[str]:
    """Describe the model's channels, except the default ones."""
    links: dict[str, list[str]] = {}
    pairs = [*permutations(model.processes, 2)]
    for source, target in pairs:
        if (channel := model.channel(source, target)) != Channel():
            link = f"{model.name_of(source)} to {model.name_of(target)}"
            links.setdefault(str(channel), []).append(link)
    if len(links) == 1 and len(next(iter(links.values()))) == len(pairs):
        return list(links)
    return [f"{channel}: from {', '.join(found)}" for channel, found in links.items()]


def has_constraint(model: AnyModel) -> bool:
    """Return whether a model defines a state constraint."""
    return type(model).state_constraint is not Model.state_constraint


def why_unreduced(model: AnyModel) -> str:
    """Return why the reductions do not apply to a model, or an empty string if they do."""
    properties = [*model.properties(), *model.witnesses()]
    reasons = {
        "the model defines channel()": type(model).channel is not Model.channel,
        "the model defines may_end()": checks_deadlock(model),
        "the model has a state constraint": has_constraint(model),
        "the model has initial messages": type(model).initial_messages
        is not Model.initial_messages,
        "the model's threads share memory": isinstance(model, Threads),
        "the model has one process and a liveness property": len(model.processes) == 1
        and any(isinstance(goal, Eventually) for goal in model.goals()),
        "a property is a refinement": any(isinstance(prop, Refines) for prop in properties),
        "a property refers to messages, or to all facts": any(
            prop.speaks_of(AnyMessage, AllMessages, AllFacts) for prop in properties
        ),
        "a liveness property reads messages or facts": any(
            isinstance(goal, Eventually) and len(goal.over) > 1 for goal in model.goals()
        ),
    }
    return next((reason for reason, applies in reasons.items() if applies), "")
