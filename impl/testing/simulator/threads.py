"""Run simulated jobs on the real threads of a node, one at a time, so that a run stays the same."""

import threading
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import ExitStack
from contextvars import copy_context

PATIENCE_S = 20.0
"""The real time after which a thread counts as stuck."""


class LockstepThreads:
    """Passes each job to its executor, and blocks the simulation until the job has ended."""

    def __init__(self, cleanup: ExitStack, errors: list[str]) -> None:
        self._cleanup, self._errors = cleanup, errors
        self._is_open: dict[Executor, bool] = {}

    def watch(self, executor: Executor) -> None:
        """Note when an executor is shut down, and shut it down at the end of the simulation."""
        if executor in self._is_open:
            return
        original = executor.shutdown

        def shutdown() -> None:
            self._is_open[executor] = False
            original()

        vars(executor)["shutdown"] = shutdown
        self._is_open[executor] = True
        self._cleanup.callback(shutdown)

    def run(self, executor: Executor, work: Callable[[], object]) -> object:
        """Return the result of a job, if its executor passes results back."""
        if self._errors or not self._is_open.get(executor):
            return work()
        ended = threading.Event()
        future = executor.submit(copy_context().run, work)
        executor.submit(ended.set)
        has_result = isinstance(future, Future)
        if not ended.wait(PATIENCE_S) or (has_result and not future.done()):
            self._errors.append("a thread does not finish its job")
            return None
        return future.result() if has_result else None
