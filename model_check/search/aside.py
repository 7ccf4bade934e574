"""Python on a second core: a copy of this process, which is told what to do."""

from __future__ import annotations

import os
import signal
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from mmap import mmap
from multiprocessing import Pipe
from multiprocessing.connection import Connection
from typing import Any

from model_check.search.timeouts import patience


class Aside:
    """Work that another process does while this one goes on. It begins with all that this has."""

    def __init__(self, work: Callable[[Iterator[Any]], Iterator[object]]) -> None:
        """The work reads what it is told, and yields results. May raise ``OSError``."""
        self._line, there = Pipe()
        self._waits = mmap(-1, 1)
        self._sender = ThreadPoolExecutor(1)
        with there, warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # workers wait, and hold no lock
            self._process = os.fork()
            if self._process == 0:
                try:
                    self._line.close()
                    with patience():
                        for result in work(iter(partial(self._next, there), None)):
                            there.send(result)
                finally:
                    os._exit(0)

    def _next(self, line: Connection) -> Any:
        self._waits[0] = True
        told = line.recv()
        self._waits[0] = False
        return told

    @property
    def is_busy(self) -> bool:
        """Does it use its core?"""
        return not self._waits[0]

    def tell(self, more: object) -> None:
        """Give it more to do, without waiting; ``None`` ends what it is told."""
        self._sender.submit(self._line.send, more)

    @property
    def is_done(self) -> bool:
        """Would ``result`` come at once?"""
        return self._line.poll()

    def result(self) -> Any:
        """The next one; ``None`` if the work has ended or raised, or its process was killed."""
        try:
            return self._line.recv()
        except (EOFError, OSError):
            return None

    def end(self) -> None:
        """Leave no process behind."""
        os.kill(self._process, signal.SIGKILL)
        os.waitpid(self._process, 0)
        self._sender.shutdown(cancel_futures=True)
        self._line.close()
