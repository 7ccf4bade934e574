"""``--list-properties``: the names that ``--property`` takes, each with its sentence."""

from collections.abc import Iterator
from textwrap import fill

from model_check.cli.common_flags import ModelOptions
from model_check.cli.select_model import select_model


def property_list(options: ModelOptions) -> str:
    """List all properties and goals of Raft, or those of the model that the flags select."""
    is_selected = options.model or options.node or options.raft_arguments()
    lines: list[str] = []
    for heading, sentence in _of_model(options) if is_selected else _of_raft():
        text = fill(" ".join(sentence.split()), 100, initial_indent="  ", subsequent_indent="  ")
        lines += filter(None, [heading, text.replace("``", "")])
    return "\n".join(lines)


def _of_model(options: ModelOptions) -> Iterator[tuple[str, str]]:
    model = select_model(options).model
    yield from ((prop.name, prop.sentence) for prop in model.properties())
    yield from ((f"{goal.name} (goal)", goal.sentence) for goal in model.goals())


def _of_raft() -> Iterator[tuple[str, str]]:
    from spec.properties.base import Tier
    from spec.properties.catalog import PROPERTIES
    from spec.properties.goals import GOALS

    for prop in sorted(PROPERTIES, key=lambda prop: list(Tier).index(prop.tier)):
        yield f"{prop.name} ({prop.tier})", prop.statement
    yield from ((f"{goal.name} (goal)", goal.sentence) for goal in GOALS)
