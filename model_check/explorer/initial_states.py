"""The names of a model's initial states, by which links and files say where a run begins."""

from typing import Any

from model_check.model import AnyModel
from model_check.reporting.trace import name_of_initial

States = tuple[Any, ...]


def by_name(model: AnyModel) -> dict[str, States]:
    """Return the initial states of a model. If there is only one, its name is empty."""
    initial = [tuple(states) for states in model.initial_states()]
    if len(initial) == 1:
        return {"": initial[0]}
    named: dict[str, States] = {}
    for number, states in enumerate(initial):
        name = name_of_initial(model, states)
        named[f"{name} ({number})" if name in named else name] = states
    return named
