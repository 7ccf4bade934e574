"""What a command sees of its process: context variables and the ``decimal`` context.

An entry is applied in the context of whichever task has woken the node, which must not decide its
outcome. So each entry gets a new copy of the context in which the member was created.

Releases before 0.6 used the context of the member's own thread. That applies to their entries:
until a member has announced its settings.
"""

import decimal
import sys
from collections.abc import Sequence
from contextvars import Context, copy_context

ROUNDINGS = "05UP", "CEILING", "DOWN", "FLOOR", "HALF_DOWN", "HALF_EVEN", "HALF_UP", "UP"
SIGNALS = sorted(decimal.DefaultContext.traps, key=lambda signal: signal.__name__)

Settings = list[int]
"""The recursion limit, which nothing reads, and the ``decimal`` context of a process."""


class Environment:
    """Makes the contexts for the user's code, with this process's settings or the cluster's."""

    def __init__(self) -> None:
        self._creator_variables, self.creator_settings = copy_context(), _settings()
        self.enter_thread()

    def enter_thread(self) -> None:
        """Note the context of the member's own thread, before any entry is applied."""
        self._thread_variables, self._thread_settings = copy_context(), _settings()
        self.adopt([])

    def adopt(self, announced: Sequence[Settings]) -> None:
        """Use the last settings that were announced."""
        self._variables = self._creator_variables if announced else self._thread_variables
        self._decimals = _context_of(*(announced[-1] if announced else self._thread_settings)[1:])

    def new_context(self) -> Context:
        context = self._variables.copy()
        context.run(decimal.setcontext, self._decimals.copy())
        return context


def _settings() -> Settings:
    context = decimal.getcontext()
    rounding = ROUNDINGS.index(context.rounding.removeprefix("ROUND_"))
    limits = context.prec, context.Emin, context.Emax, context.capitals, context.clamp
    traps = (int(context.traps[signal]) for signal in SIGNALS)
    return [sys.getrecursionlimit(), rounding, *limits, *traps]


def _context_of(
    rounding: int, precision: int, least: int, most: int, capitals: int, clamp: int, *traps: int
) -> decimal.Context:
    trapped = [signal for signal, is_set in zip(SIGNALS, traps, strict=True) if is_set]
    name = f"ROUND_{ROUNDINGS[rounding]}"
    return decimal.Context(precision, name, least, most, capitals, clamp, [], trapped)
