"""Trace validation for a user's program: is there a run of the model that matches its log?

Each line is a JSON object about one step of one process. Every key is optional:

- ``node`` (or ``process``): its number or its name in the model; for ``Threads``, ``thread``;
- ``step`` (or ``event``, ``action``, ``msg``, ``message``): the action or the message, as a value,
  as the model shows it, or its kind;
- ``source`` (or ``from``): the process whose message arrived;
- ``state``, or the name of one of its fields: the value after the step.

Several runs may match an incomplete log. Each is followed for as long as it matches.
"""

import json
import random
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import compress
from typing import Any

from model_check.channels.network import initial_messages
from model_check.channels.shared_memory import Threads, Turn
from model_check.core.errors import ModelError
from model_check.core.values import Content, names_in
from model_check.model import AnyModel, Omission
from model_check.reporting.exit_codes import never_applied
from model_check.reporting.scope import Scope
from model_check.reporting.trace_step import TraceStep
from model_check.runs.json_values import matches, scalars_in, to_json
from model_check.runs.stepper import Stepper, scope_of_runs

PROCESS_KEYS = "node", "process", "thread"
STEP_KEYS = "step", "event", "action", "msg", "message"
SOURCE_KEYS = "source", "from"
CODE_LOCATION = re.compile(r"\.\w+:\d+")
MAX_RUNS = 1000
"""The maximum number of runs that are followed at once."""
WALKS, WALK_LENGTH = 20, 100
"""The random walks that collect the names of the model's steps."""


@dataclass(frozen=True, slots=True)
class Line:
    """A line of the log, and which of its keys name the process, the step and the source."""

    number: int
    values: dict[str, Any]
    process: str | None
    step: str | None
    source: str | None

    def __str__(self) -> str:
        return f"line {self.number}: {json.dumps(self.values, ensure_ascii=False)}"


class Validation:
    """The runs of a model that match a log."""

    def __init__(self, model: AnyModel) -> None:
        self.model = model
        self.paths = [Stepper(model, initial) for initial in model.initial_states()]
        """The runs that match so far. If they all violate a property, validation has ended."""
        self.steps = 0
        self.unchecked: dict[str, None] = {}
        """The keys that the model does not know."""
        self.skipped = 0
        self.ignored = 0
        """The number of lines that match a pattern of ``--skip``."""
        self.first_skipped: Line | None = None
        self.mismatch = ""
        """The first line that no run matches, with the reason."""
        self._names_seen: set[str] = set()
        self._sent_with: defaultdict[object, set[Content]] = defaultdict(set)
        """Each (sender, receiver, message) of any run, by the scalars with which a log names it."""
        for path in self.paths:
            for sent in initial_messages(model, path.initial):
                self._note_sent(*sent)

    def run(self, log: Iterable[str], skip: Sequence[re.Pattern[str]] = ()) -> None:
        """Take a step for each line, until no run matches or all violate a property."""
        for number, text in enumerate(log, 1):
            if not text.strip():
                continue
            if any(pattern.search(text) for pattern in skip):
                self.ignored += 1
            else:
                self._follow(self._parse(number, text))
                if self.mismatch or self.paths[0].violations:
                    return
        if not self.steps and self.first_skipped:
            raise _unrecognised_line(self.first_skipped)
        if not self.steps:
            raise ModelError("the log is empty")

    def scope(self) -> Scope:
        """Return what the validation covers: no goals, and only the lines that it has followed."""
        counts = {"--skip": self.ignored, "unknown to the model": self.skipped}
        more = [
            Omission("behaviour", f"{count:,} line(s) of the log", cause)
            for cause, count in counts.items()
            if count
        ]
        return scope_of_runs(self.model, self.paths[0].properties, more)

    def unanswered(self) -> tuple[str, ...]:
        """Return the properties that have applied in no run which matches the log, in words."""
        first, *others = (path.idle() for path in self.paths)
        return never_applied([name for name in first if all(name in idle for idle in others)])

    def _note_sent(self, source: int, target: int, message: object) -> None:
        names = _names_of(self.model, message, self.model.kind_of_message(message))
        self._names_seen.update(name for name in names if isinstance(name, str))
        for scalar in {*scalars_in(names[1:]), *map(self.model.show, names)}:
            self._sent_with[scalar].add(Content((source, target, message)))

    def _messages_named(self, line: Line) -> set[Content] | None:
        """Return the messages that have the rarest scalar of a line's step; ``None`` for all."""
        scalars = scalars_in(line.values[line.step]) if line.step else ()
        return min((self._sent_with.get(one, set()) for one in scalars), key=len, default=None)

    def _follow(self, line: Line) -> None:
        # Every message of the run may still arrive, so trying all at each line is quadratic.
        # All are needed only to explain a line, or to tell whether some step knows a key.
        for among in (self._messages_named(line), None):
            candidates = [
                (path, step)
                for path in self.paths
                for step, _ in path.choices(path.network.arriving(among=among))
            ]
            compared = [_comparable(self.model, line, step) for _, step in candidates]
            fits = [_first_mismatch(self.model, line, one) is None for one in compared]
            known = {key for one in compared for key in one}
            if among is None or (any(fits) and line.values.keys() <= {*known, *self.unchecked}):
                break
        if line.step:
            self._names_seen |= {
                n for one in compared for n in one[line.step] if isinstance(n, str)
            }
        if self._is_unrelated(line, compared):
            self.skipped, self.first_skipped = self.skipped + 1, self.first_skipped or line
            return
        if not line.process and not line.step:
            raise _unrecognised_line(line)
        found: dict[Content | None, Stepper] = {}
        is_ambiguous = sum(fits) > 1
        for path, step in compress(candidates, fits):
            longer = path.copy() if is_ambiguous else path
            longer.take(step)
            key = Content((longer.content(), bool(longer.violations))) if is_ambiguous else None
            found.setdefault(key, longer)
            for send in step.outcome.sends if step.outcome else ():
                self._note_sent(step.process, *send)
        if len(found) > MAX_RUNS:
            raise ModelError(
                f"line {line.number}: over {MAX_RUNS} runs of the model match the log; "
                "log more values"
            )
        if not found:
            self.mismatch = _explain(self.model, line, [step for _, step in candidates])
            return
        self.steps += 1
        self.unchecked |= dict.fromkeys(key for key in line.values if key not in known)
        self.paths = [path for path in found.values() if not path.violations] or [*found.values()]

    def _is_unrelated(self, line: Line, compared: Sequence[dict[str, list[Any]]]) -> bool:
        """Return whether a line names no process, no step and no state of the model."""
        if line.process or line.source or any(one.keys() - {line.step} for one in compared):
            return False
        if line.step is None:
            return True
        name = line.values[line.step]
        return isinstance(name, str) and name not in self._names_seen and name not in self._names

    @cached_property
    def _names(self) -> set[str]:
        """Return the names of the steps that the model declares, or takes in some random walks."""
        model, choose = self.model, random.Random(0).choice
        names = {name for kind in model.kinds() for name in (kind, kind.removeprefix("deliver "))}
        for _ in range(WALKS):
            path = Stepper(model, choose([*model.initial_states()]), properties=[])
            while len(path.steps) < WALK_LENGTH and (steps := [s for s, _ in path.choices()]):
                names |= {n for s in steps for n in _step_names(model, s) if isinstance(n, str)}
                path.take(choose([step for step in steps if step.moves] or steps))
        return names

    def _parse(self, number: int, text: str) -> Line:
        """Parse a line. Loggers use the same keys for process IDs, counters and code locations."""
        try:
            values = json.loads(text)
        except ValueError:
            values = None
        if not isinstance(values, dict):
            problem = f"line {number} of the log is not a JSON object: {text.strip()[:80]}"
            raise ModelError(f"{problem} (--skip PATTERN ignores lines)")
        model, first = self.model, self.paths[0].states[0]
        process_keys, step_keys, sources = (
            [key for key in keys if values.get(key) is not None]
            for keys in (PROCESS_KEYS, STEP_KEYS, SOURCE_KEYS)
        )
        known = [name for process in model.processes for name in _process_names(model, process)]
        if isinstance(model, Threads):
            known = [name for i in range(len(first.threads)) for name in (i, str(i), f"thread {i}")]
            process_keys.reverse()
        elif process_keys == ["thread"] and values["thread"] not in known:
            process_keys = []
        if len(step_keys) > 1 and type(values.get("step")) is int:
            steps = (step for path in self.paths for step, _ in path.choices())
            if not any(type(_step_names(model, step)[0]) is int for step in steps):
                step_keys.remove("step")
        sources = [key for key in sources if values[key] in known or not _is_location(values[key])]

        def preferred(keys: list[str]) -> str | None:
            return min(keys, key=lambda key: values[key] not in known, default=None)

        return Line(
            number, values, preferred(process_keys), next(iter(step_keys), None), preferred(sources)
        )


def _is_location(value: object) -> bool:
    return isinstance(value, dict) or bool(CODE_LOCATION.search(str(value)))


def _unrecognised_line(line: Line) -> ModelError:
    problem = f"line {line.number} of the log names neither a process nor a step of the model"
    return ModelError(f'{problem}: give it the key "process", or "step"')


def _comparable(model: AnyModel, line: Line, step: TraceStep) -> dict[str, list[Any]]:
    """Return, for each key of the line that the model knows, the values that a step allows."""
    allowed: dict[str, list[Any]] = {}
    turn = step.what if isinstance(step.what, Turn) else None
    if line.process:
        names = [turn.thread, str(turn.thread), model.kind_of_action(turn)] if turn else []
        allowed[line.process] = names or _process_names(model, step.process)
    if line.step:
        allowed[line.step] = _step_names(model, step)
    if line.source:
        allowed[line.source] = [] if step.source is None else _process_names(model, step.source)
    after: Any = step.outcome.state if step.outcome else step.before
    wholes = [after.threads[turn.thread], after] if turn else [after]
    records = [*wholes, after.memory] if turn else wholes
    for key in line.values:
        values = [getattr(record, key) for record in records if key in (names_in(record) or ())]
        if key == "state" and not values:
            values = wholes
        if values and key not in allowed:
            allowed[key] = values
    return allowed


def _process_names(model: AnyModel, process: int) -> list[Any]:
    return [process, str(process), model.name_of(process)]


def _step_names(model: AnyModel, step: TraceStep) -> list[Any]:
    """Return the action or the message of a step, and then the other names that a log may use."""
    cause = step.what
    kind = model.kind_of_action(cause) if step.source is None else model.kind_of_message(cause)
    return _names_of(model, cause, kind)


def _names_of(model: AnyModel, cause: Any, kind: str) -> list[Any]:
    value = cause.choice if isinstance(cause, Turn) else cause
    texts = [kind, kind.removeprefix("deliver "), model.show(cause), model.label(cause)]
    return [value, to_json(value), *texts]


def _first_mismatch(model: AnyModel, line: Line, allowed: dict[str, list[Any]]) -> str | None:
    """Return the first key of a log line whose value a model step does not allow, or ``None``."""
    for key, values in allowed.items():
        logged = line.values[key]
        if not any(
            matches(logged, value) or (isinstance(logged, str) and logged == model.show(value))
            for value in values
        ):
            return key
    return None


def _explain(model: AnyModel, line: Line, steps: Sequence[TraceStep]) -> str:
    """Explain why no step of the model matches a log line: the key, and the closest steps."""
    if not steps:
        return f"{line}\n  the model can take no step here"
    ranked = []
    for step in steps:
        allowed = _comparable(model, line, step)
        key = _first_mismatch(model, line, allowed)
        assert key is not None, "no step matches"
        ranked.append(([*allowed].index(key), key, allowed[key][:1] or [None], step))
    rank, key, *_ = max(ranked, key=lambda one: one[0])
    closest = [(value, step) for *same, (value,), step in ranked if same == [rank, key]]
    values = dict.fromkeys(json.dumps(to_json(value), ensure_ascii=False) for value, _ in closest)
    possible = dict.fromkeys(
        f"{model.name_of(step.process)}: {model.label(step.what)} → "
        + (model.show(step.outcome.state) if step.outcome else step.error)
        for _, step in closest
    )
    logged = json.dumps(line.values[key], ensure_ascii=False)
    reason = f'"{key}" is {logged}, but the model allows {" or ".join([*values][:8])}'
    return "\n    ".join([f"{line}\n  {reason}\n  the closest steps:", *[*possible][:8]])
