"""The log of somebody's own program, held against a model: is there a run that it can tell of?

Each line is a JSON object about one step of one process, and says what it likes:

- ``process`` (or ``node``): its number or its name in the model; of ``Threads``, the ``thread``;
- ``step`` (or the first of ``event``, ``action``, ``msg``, ``message``): what it did, as a value,
  in the words of the model, or the kind of that;
- ``source`` (or ``from``): the process whose message arrived;
- ``state``, or the name of any field of it: what that is afterwards.

A log does not say all, so several runs may fit: each is followed as long as it does.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from enum import Enum
from typing import Any

from model_check.content import Content, names_in
from model_check.errors import ModelError
from model_check.model import Model
from model_check.search.path import Path
from model_check.search.trace import TraceStep
from model_check.threads import Threads, Turn

NAMES = {
    **dict.fromkeys(("event", "action", "msg", "message"), "step"),
    "from": "source",
}
"""Other words that loggers have for the same."""
WHO = "node", "process", "thread"
"""Loggers also write numbers of the system there: the first counts that the model knows."""
MOST = 1000
"""Runs that are followed at once."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Followed:
    """How far a log can be explained."""

    steps: int
    path: Path
    """A run that fits, up to the line that is wrong if there is one."""
    unread: Sequence[str]
    """Names that the model does not know: nothing was judged by them."""
    wrong: str = ""
    """The line that no run explains, and what could have happened."""


def follow(model: Model[Any, Any, Any, Any], log: Iterable[str]) -> Followed:
    """Take a step of the model for each line; stops where none fits, or all violate a claim."""
    paths = [Path(model, initial) for initial in model.initial_states()]
    unread: dict[str, None] = {}
    steps = 0
    for number, text in enumerate(log, 1):
        if not text.strip():
            continue
        line = _read(number, text, paths[0])
        found: dict[Content, Path] = {}
        for path in paths:
            for step, _ in path.choices():
                if _fits(model, line, step):
                    longer = path.copy()
                    longer.take(step)
                    key = Content((tuple(longer.states), longer.network.content()))
                    found.setdefault(key, longer)
        if not found:
            return Followed(
                steps=steps, path=paths[0], unread=[*unread], wrong=_told(number, line, paths[0])
            )
        if len(found) > MOST:
            raise ModelError(f"line {number}: over {MOST} runs fit; let the log tell more")
        steps += 1
        unread |= dict.fromkeys(name for name in line if not _is_known(model, name, found.values()))
        paths = [path for path in found.values() if not path.clashes]
        if not paths:
            return Followed(steps=steps, path=next(iter(found.values())), unread=[*unread])
    if not steps:
        raise ModelError("the log is empty")
    return Followed(steps=steps, path=paths[0], unread=[*unread])


def _read(number: int, text: str, path: Path) -> Mapping[str, Any]:
    """A line with the names that this file uses."""
    try:
        line = json.loads(text)
    except ValueError:
        line = None
    if not isinstance(line, dict):
        raise ModelError(f"line {number} of the log is no JSON object: {text.strip()[:80]}")
    model, first = path.model, path.states[0]
    known = [name for process in model.processes for name in _names(model, process)]
    given = [word for word in WHO if word in line]
    if isinstance(model, Threads):
        known = [name for i in range(len(first.threads)) for name in (i, str(i), f"thread {i}")]
        given.reverse()
    if word := next((word for word in given if line[word] in known), None):
        line["process"] = line.pop(word)
    elif given and (given != ["thread"] or isinstance(model, Threads)):
        line["process"] = line.pop(given[0])  # no step fits, and that is told
    for word, name in NAMES.items():
        if word in line and name not in line:
            line[name] = line.pop(word)
    if not {"process", "step"} & {*line}:
        keys = 'give it the key "process", or "step"'
        raise ModelError(f"line {number} of the log names neither a process nor a step: {keys}")
    return line


def _fits(model: Model[Any, Any, Any, Any], line: Mapping[str, Any], step: TraceStep) -> bool:
    """Can the line tell of this step?"""
    after = step.outcome.state if step.outcome else step.before
    said = {"process": _who(model, step), "step": _words(model, step)}
    if "source" in line:
        said["source"] = [] if step.source is None else _names(model, step.source)
    if "state" in line and "state" not in (names_in(after) or ()):
        said["state"] = [plain(after), model.show(after)]
    said |= {
        name: [plain(value), model.show(value)]
        for name in names_in(after) or ()
        if name not in said
        for value in [getattr(after, name)]
    }
    return all(
        any(_same(line[name], one) for one in offered)
        for name, offered in said.items()
        if name in line
    )


def _names(model: Model[Any, Any, Any, Any], process: int) -> list[Any]:
    return [process, str(process), model.name_of(process)]


def _who(model: Model[Any, Any, Any, Any], step: TraceStep) -> list[Any]:
    """What a log may call the process, or the thread, that takes a step."""
    if isinstance(turn := step.what, Turn):
        return [turn.thread, str(turn.thread), model.kind_of_action(turn)]
    return _names(model, step.process)


def _words(model: Model[Any, Any, Any, Any], step: TraceStep) -> list[Any]:
    """What a log may call a step."""
    of_kind = model.kind_of_action if step.source is None else model.kind_of_message
    kind, what = of_kind(step.what), step.what
    value = plain(what.choice if isinstance(what, Turn) else what)
    return [kind, kind.removeprefix("deliver "), model.show(what), model.label(what), value]


def _is_known(model: Model[Any, Any, Any, Any], name: str, paths: Iterable[Path]) -> bool:
    """Has this name been compared with anything?"""
    fields = {field for path in paths for state in path.states for field in names_in(state) or ()}
    return name in {"process", "step", "source", "state", *fields}


def _same(said: object, value: object) -> bool:
    """JSON has one kind of numbers, but ``true`` is none of them."""
    return said == value and isinstance(said, bool) == isinstance(value, bool)


def plain(value: object) -> Any:
    """A value as JSON has it: records are objects, sets are sorted lists."""
    names = names_in(value)
    if names:
        return {name: plain(getattr(value, name)) for name in names}
    match value:
        case Enum():
            return plain(value.value)
        case Mapping():
            return {str(plain(key)): plain(inner) for key, inner in value.items()}
        case Set():
            return sorted(map(plain, value), key=repr)
        case Sequence() if not isinstance(value, str | bytes):
            return [*map(plain, value)]
    return value if isinstance(value, str | int | float | None) else str(value)


def _told(number: int, line: Mapping[str, Any], path: Path) -> str:
    """The line, and what its process could do, or else the others."""
    model = path.model
    steps = [step for step, _ in path.choices()]
    steps = [step for step in steps if line.get("process") in _who(model, step)] or steps
    can = dict.fromkeys(
        f"{model.name_of(step.process)}: {model.label(step.what)} → "
        + (model.show(step.outcome.state) if step.outcome else step.error)
        for step in steps
    )
    offered = "\n    ".join([*can][:8]) or "nothing"
    said = json.dumps(line, ensure_ascii=False)
    return f"line {number}: {said}\n  what can happen:\n    {offered}"
