"""What a command sees of its process: the stack, context variables and the ``decimal`` context.

An entry is applied from wherever the node happens to be: in a caller's task, in a callback of the
network, or in a replay. None of that may decide its outcome. So each entry gets the same number of
stack frames, and a new copy of the context in which the member was created.
"""

from __future__ import annotations

import decimal
from collections.abc import Callable, Sequence
from contextvars import Context, copy_context

from impl.embedding.codec.recursion import Arguments, R, recursion_limit, with_frames

ROUNDINGS = "05UP", "CEILING", "DOWN", "FLOOR", "HALF_DOWN", "HALF_EVEN", "HALF_UP", "UP"
SIGNALS = sorted(decimal.DefaultContext.traps, key=lambda signal: signal.__name__)

Settings = list[int]
"""The recursion limit and the ``decimal`` context of a process, as its member announces them."""


class Environment:
    """Runs the user's code with this process's settings, or with those of the cluster."""

    def __init__(self) -> None:
        self._variables = copy_context()
        self._own_decimals = _numbers_of(decimal.getcontext())
        self.adopt([])

    def own_settings(self) -> Settings:
        return [recursion_limit(), *self._own_decimals]

    def adopt(self, announced: Sequence[Settings]) -> None:
        """Use the highest recursion limit and the last ``decimal`` context that were announced."""
        self._frames = max((settings[0] for settings in announced), default=0)
        self._decimals = _context_of(*(announced[-1][1:] if announced else self._own_decimals))

    def new_context(self) -> Context:
        context = self._variables.copy()
        context.run(decimal.setcontext, self._decimals.copy())
        return context

    def run(self, function: Callable[[*Arguments], R], *args: *Arguments) -> R:
        frames = self._frames or recursion_limit()
        return self.new_context().run(lambda: with_frames(frames, function, *args))


def _numbers_of(context: decimal.Context) -> list[int]:
    rounding = ROUNDINGS.index(context.rounding.removeprefix("ROUND_"))
    limits = context.prec, context.Emin, context.Emax, context.capitals, context.clamp
    return [rounding, *limits, *(int(context.traps[signal]) for signal in SIGNALS)]


def _context_of(
    rounding: int, precision: int, least: int, most: int, capitals: int, clamp: int, *traps: int
) -> decimal.Context:
    trapped = [signal for signal, is_set in zip(SIGNALS, traps, strict=True) if is_set]
    name = f"ROUND_{ROUNDINGS[rounding]}"
    return decimal.Context(precision, name, least, most, capitals, clamp, [], trapped)
