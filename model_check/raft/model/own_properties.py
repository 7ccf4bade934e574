"""Distinguish the properties that the user has written from those that come with Raft.

Most of Raft's own need an extension or larger bounds, so no single search applies them all.
"""

from model_check.raft.proof.symbolic.coverage import reviewed
from spec.properties.catalog import PROPERTIES
from spec.properties.goals import GOALS


def is_written_by_user(name: str) -> bool:
    """Return whether the property or goal of this name is new in ``spec``, or edited."""
    if any(goal.name == name for goal in GOALS):
        return any(each.startswith("spec.properties.goals.") for each in reviewed.changed())
    full_names = [reviewed.full_name(prop) for prop in PROPERTIES if prop.name == name]
    return any(reviewed.has_changed(n) or n not in reviewed.recorded() for n in full_names)
