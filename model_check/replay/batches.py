"""Steps that other processes judge, a batch each, while this one goes on."""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections import deque
from collections.abc import Sequence
from multiprocessing import get_context
from multiprocessing.process import BaseProcess
from types import TracebackType

from model_check.core.trace import Violation
from model_check.replay.cluster import Taken
from model_check.replay.judging import Judge

BATCH = 8000
"""Steps that a process judges."""


class WrongAfter(Exception):
    """A batch has a step that violates a claim; all ``steps`` before the batch are right."""

    def __init__(self, steps: int) -> None:
        super().__init__()
        self.steps = steps


class Batches:
    """Hands the steps of a run over to processes, which begin with all that this one knows.

    A quarter of the first batch is judged here: the others find that most steps repeat others.
    """

    def __init__(self, judge: Judge) -> None:
        self._judge = judge
        self._steps: list[Taken] = []
        self._given = 0
        """Steps that were judged, or given to a process."""
        self._running: deque[tuple[int, BaseProcess]] = deque()
        """The processes, each with how many steps there were before its own."""

    def __enter__(self) -> Batches:
        gc.disable()  # steps form no cycles, and to look for some copies the memory that is shared
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        gc.enable()
        for _, process in self._running:
            process.kill()
            process.join()

    def clashes(self, taken: Taken) -> Sequence[Violation]:
        """Have one more step judged; tells at once only of the first ones.

        Raises ``WrongAfter``.
        """
        if self._given < BATCH // 4:
            self._given += 1
            return self._judge.clashes(taken)
        self._steps.append(taken)
        if len(self._steps) == BATCH:
            self._hand_over()
        return ()

    def end(self) -> None:
        """Have the last steps judged, and wait for all. Raises ``WrongAfter``."""
        if self._steps:
            self._hand_over()
        while self._running:
            self._wait()

    def _hand_over(self) -> None:
        if len(self._running) == os.cpu_count():
            self._wait()
        process = get_context("fork").Process(target=_judge, args=(self._judge, self._steps))
        process.start()
        self._running.append((self._given, process))
        self._judge.skip(self._steps)
        self._given += len(self._steps)
        self._steps = []

    def _wait(self) -> None:
        steps, process = self._running[0]
        process.join()
        if process.exitcode:
            raise WrongAfter(steps)
        self._running.popleft()


def _judge(judge: Judge, steps: Sequence[Taken]) -> None:
    """Ends with an exit code other than 0 if a step violates a claim."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the first process ends this one
    sys.exit(any(judge.clashes(taken) for taken in steps))
