"""Delta debugging: reduce a failing example to the steps and choices that the failure needs."""

import inspect
import re
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from impl.testing.running.calls import Call
from impl.testing.running.replay import failure_of

Choice = tuple[str, object]
"""An item or a key of one argument of ``start``."""

SHRINK_S = 60.0
"""After so much CPU time the shortest failure so far is reported."""


class Shrinker:
    """Shrinks one failure. ``in_full`` is the result of ``StateMachine.start_in_full``."""

    def __init__(
        self, machine: Any, calls: Sequence[Call], failure: Exception, in_full: Mapping[str, Any]
    ) -> None:
        self._machine, self._signature = machine, signature(failure)
        if in_full and not {*in_full} <= {*inspect.signature(machine.start).parameters}:
            in_full = {}  # a subclass has its own start
        self._in_full, self._deadline = in_full, time.process_time() + SHRINK_S
        self._initial = [call for call in calls if call.is_initial]
        self._steps: Sequence[Call] = [call for call in calls if not call.is_initial]
        self._choices: Sequence[Choice] = [(n, item) for n in in_full for item in in_full[n]]
        self._failures: dict[tuple[object, ...], Exception | None] = {}

    def shrink(self) -> tuple[Exception | None, list[Call]]:
        """Return a like failure, unless the example does not fail again, and the calls for it."""
        if self._fails_with(self._steps):
            self._steps = narrow(self._steps, self._fails_with)
            for name in self._in_full:  # each that can go makes all further runs quicker
                if self._fails_under(rest := [each for each in self._choices if each[0] != name]):
                    self._choices = rest
            self._steps = minimize(self._steps, self._fails_with)
            self._choices = minimize(self._choices, self._fails_under)
            self._steps = minimize(self._steps, self._fails_with)
        return self._failure_of(self._steps, self._choices), self._calls(self._steps, self._choices)

    def _fails_with(self, steps: Sequence[Call]) -> bool:
        return self._failure_of(steps, self._choices) is not None

    def _fails_under(self, choices: Sequence[Choice]) -> bool:
        return self._failure_of(self._steps, choices) is not None

    def _failure_of(self, steps: Sequence[Call], choices: Sequence[Choice]) -> Exception | None:
        candidate = *steps, *choices
        if candidate not in self._failures and time.process_time() < self._deadline:
            error = failure_of(self._machine, self._calls(steps, choices))
            is_alike = error is not None and signature(error) == self._signature
            self._failures[candidate] = error if is_alike else None
        return self._failures.get(candidate)

    def _calls(self, steps: Sequence[Call], choices: Sequence[Choice]) -> list[Call]:
        more = {name: _only(name, items, choices) for name, items in self._in_full.items()}
        first = [replace(call, arguments=call.arguments | more) for call in self._initial[:1]]
        return [*first, *self._initial[1:], *steps]


def _only(name: str, items: Any, choices: Sequence[Choice]) -> object:
    """Return a list or a dict with only those items that are among the choices."""
    kept = [item for item in items if (name, item) in choices]
    return {key: items[key] for key in kept} if isinstance(items, Mapping) else kept


def narrow[T](items: Sequence[T], fails: Callable[[Sequence[T]], bool]) -> Sequence[T]:
    """Return a run of adjacent items that fails alone: none, a half, a quarter, and so on.

    Deleting a step changes the timing of all later ones, so a long run often passes by chance. A
    short one has much the same chance to fail, and is far quicker to try.
    """
    if fails(()):
        return ()
    size = len(items)
    while size > 1:
        size = (size + 1) // 2
        runs = (items[max(0, end - size) : end] for end in range(len(items), 0, -size))
        items = next(filter(fails, runs), items)
    return items


def minimize[T](items: Sequence[T], fails: Callable[[Sequence[T]], bool]) -> Sequence[T]:
    """Return a subsequence that still fails, and passes without any one of its items.

    It tries to drop all items at once, then each half, each quarter, and so on.
    """
    size = len(items)
    while size:
        start, before = 0, len(items)
        while start < len(items):
            fewer = [*items[:start], *items[start + size :]]
            if fails(fewer):
                items = fewer
            else:
                start += size
        if size > 1 or len(items) == before:
            size //= 2
    return items


def signature(failure: Exception) -> tuple[type, str]:
    """Return a failure's class and the start of its message, without the numbers, which vary."""
    return type(failure), re.sub(r"\W*\d+\W*", " ", str(failure))[:20]
