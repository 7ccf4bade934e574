"""Declare a job that has a size, and measure its CPU time."""

import gc
import io
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benchmarks.store.cluster import cpu_s


@dataclass
class Trial:
    """One run of a job. Only what it does inside ``timed`` counts."""

    size: int
    """A job that learns its true size only by running corrects it."""
    folder: Path
    seconds: float = 0
    collecting_s: float = 0
    """The part of ``seconds`` that Python's cycle collector has taken in this process."""
    output: str = ""

    @contextmanager
    def timed(self, servers: Sequence[int] = ()) -> Iterator[None]:
        """Add the CPU time of this process and of some others."""
        gc.collect()
        gc.freeze()  # or only the larger run would search this process's other objects
        printed = io.TextIOWrapper(output := io.BytesIO(), "utf-8", write_through=True)
        gc.callbacks.append(self._on_collection)
        began = time.process_time() + cpu_s(servers)
        with redirect_stdout(printed), redirect_stderr(printed):
            yield
        self.seconds += time.process_time() + cpu_s(servers) - began
        self.output = output.getvalue().decode()
        gc.callbacks.remove(self._on_collection)
        gc.unfreeze()

    def _on_collection(self, phase: str, _: object) -> None:
        self.collecting_s += time.process_time() * (1 if phase == "stop" else -1)


Job = Callable[[Trial], None]


class Case(NamedTuple):
    """A job with its three sizes. The time of the first counts as its start."""

    title: str
    job: Job
    sizes: tuple[int, int, int]

    def run(self, size: int) -> Trial:
        with TemporaryDirectory() as folder:
            self.job(trial := Trial(size, Path(folder)))
        return trial


CASES: list[Case] = []


def case(title: str, small: int, large: int = 0) -> Callable[[Job], Job]:
    """Declare a job, which runs at a small size and by default at ten times that."""

    def declare(job: Job) -> Job:
        CASES.append(Case(title, job, (1, small, large or 10 * small)))
        return job

    return declare
