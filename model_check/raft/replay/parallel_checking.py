"""Check batches of steps in forked processes while the replay continues."""

import gc
import os
import signal
import sys
import warnings
from collections import deque
from collections.abc import Sequence
from multiprocessing import get_context
from multiprocessing.process import BaseProcess

from model_check.raft.replay.checking import RunChecker
from model_check.raft.replay.merge import ReplayedStep
from model_check.reporting.trace_step import Violation

BATCH = 8000
"""The number of steps that one process checks."""


class BatchFailed(Exception):
    """A batch contains a violation; the first ``steps`` steps, before that batch, are correct."""

    def __init__(self, steps: int) -> None:
        super().__init__()
        self.steps = steps


class Batches:
    """Distributes the steps of a run to forked processes, which inherit the checker's state.

    The first quarter of a batch is checked here, so that a short record needs no fork.
    """

    def __init__(self, checker: RunChecker) -> None:
        self._checker = checker
        self._steps: list[ReplayedStep] = []
        self._submitted = 0
        """The number of steps that were checked here or passed to a process."""
        self._running: deque[tuple[int, BaseProcess]] = deque()
        """The running processes, each with the number of steps before its batch."""

    def __enter__(self) -> Batches:
        gc.disable()  # steps form no cycles, and a collection would copy the shared pages
        return self

    def __exit__(self, *error: object) -> None:
        gc.enable()
        for _, process in self._running:
            process.kill()
            process.join()

    def violations(self, taken: ReplayedStep) -> Sequence[Violation]:
        """Queue a step for checking in a forked process; check the run's first steps here instead.

        Only the violations of those first steps are returned. Raises ``BatchFailed`` if a batch has
        failed.
        """
        if self._submitted < BATCH // 4:
            self._submitted += 1
            return self._checker.violations(taken)
        self._steps.append(taken)
        if len(self._steps) == BATCH:
            self._fork_batch()
        return ()

    def end(self) -> None:
        """Submit the last batch, and wait for all of them. Raises ``BatchFailed``."""
        if self._steps:
            self._fork_batch()
        while self._running:
            self._wait()

    def _fork_batch(self) -> None:
        if len(self._running) == os.process_cpu_count():
            self._wait()
        process = get_context("fork").Process(
            target=_check_batch, args=(self._checker, self._steps)
        )
        # The child takes no lock that another thread may hold.
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            process.start()
        self._running.append((self._submitted, process))
        self._checker.skip(self._steps)
        self._submitted += len(self._steps)
        self._steps = []

    def _wait(self) -> None:
        steps, process = self._running[0]
        process.join()
        if process.exitcode:
            raise BatchFailed(steps)
        self._running.popleft()


def _check_batch(checker: RunChecker, steps: Sequence[ReplayedStep]) -> None:
    """Check a batch, and exit with a non-zero code if a step violates a property."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent kills this process
    sys.exit(any(checker.violations(taken) for taken in steps))
