"""All shards of a search, as actors of Ray: asking them, and rebuilding one that has died."""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import ray
from ray.exceptions import ObjectLostError, RayActorError, RayError

from model_check.cluster.copies import Original
from model_check.cluster.shard import VERSION, Expanded, Shard, Visits, packed, unpacked
from model_check.engine.kernel import lib
from model_check.engine.timings import Sharing
from model_check.engine.visited import Visited, Words
from model_check.errors import ClusterError, in_one_line
from model_check.search.limits import LimitReached

KEYS_AT_ONCE = 1 << 20
"""Keys that are sent at once to a shard that is rebuilt."""
PAIR = 16
"""Bytes of a state that was found: its key, and the step that led there."""
ATTEMPTS = 8
START_S = 120
"""So long may all shards take to start, and wait for processors that are busy."""


class Shards:
    """The shards, and the keys of all that each has visited, in a file of this process."""

    def __init__(self, original: Original, count: int) -> None:
        """Start so many, without waiting for them. They know nothing yet."""
        self._original = original
        self._files = [tempfile.TemporaryFile() for _ in range(count)]  # noqa: SIM115
        self._actors = [self._start(number, processors=1) for number in range(count)]
        self._expanded: tuple[Words, int] = np.zeros(0, np.int64), 0
        """The chunk that was expanded last, and by which steps."""
        self._turn = 0
        """How many chunks were expanded of which all that was found was visited."""
        self._states = [0] * count
        self._crossings = self._bytes = self._replaced = 0
        self._seconds = np.zeros(3)
        """Searching, waiting, exchanging."""

    @property
    def sharing(self) -> Sharing:
        """How they have shared the states so far."""
        searching, waiting, exchanging = self._seconds.tolist()
        return Sharing(
            states=tuple(self._states),
            replaced=self._replaced,
            crossings=self._crossings,
            bytes_exchanged=self._bytes,
            searching=searching,
            waiting=waiting,
            exchanging=exchanging,
        )

    def _account(self, began: float, busy: list[float]) -> None:
        """Note where the time since ``began`` went, in which each was busy for so long."""
        mean, most = sum(busy) / len(busy), max(busy)
        exchanging = max(time.monotonic() - began - most, 0)
        self._seconds += mean, most - mean, exchanging

    def take_over(self, visited: Visited) -> None:
        """Have them know what the original knows, and have visited what is in ``visited``."""
        self._refuse_other_versions()
        for number in range(lib.SHARDS):
            self._files[number % len(self._files)].write(visited.keys(number).tobytes())
        everything = ray.put(packed(self._original.everything()))
        for number in range(len(self._actors)):
            self._teach(number, everything)
        self._original.news()  # which they know

    def _refuse_other_versions(self) -> None:
        try:
            versions = ray.get([a.version.remote() for a in self._actors], timeout=START_S)
        except RayError as error:
            raise ClusterError(f"a shard cannot start: {in_one_line(error)}") from None
        if set(versions) != {VERSION}:
            raise ClusterError("the machines of the cluster have different versions of model_check")

    def close(self) -> None:
        for actor in self._actors:
            ray.kill(actor)
        for file in self._files:
            file.close()

    def expand(self, chunk: Words, which: int) -> list[tuple[Expanded, list[Any]]]:
        """Have all shards expand states of a chunk.

        Returns what each says, and where what it found is, for each owner.
        """
        self._expanded = chunk, which
        began, news = time.monotonic(), packed(self._original.news())
        lesson = ray.put(news)
        parts = np.array_split(chunk, len(self._actors))
        firsts = np.cumsum([0, *map(len, parts)]).tolist()

        def ask(number: int) -> list[Any]:
            method = self._actors[number].expand.options(num_returns=1 + len(parts))
            asked: list[Any] = method.remote(
                lesson, parts[number], firsts[number], which, self._turn
            )
            return asked

        self._bytes += len(news) * len(parts) + chunk.nbytes
        answers: list[tuple[Expanded, list[Any]]] = []
        for content, away in self._answers(ask):
            expanded = unpacked(content)
            self._crossings += expanded.crossings
            self._bytes += len(content) + PAIR * expanded.sent
            answers.append((expanded, away))
        self._account(began, [expanded.seconds for expanded, _ in answers])
        return answers

    def visit(self, found: list[list[Any]], crossings: int) -> list[Visits]:
        """Have each shard visit what was found that belongs to it.

        Last in each of these lists is what this process has found, before it what the shards have.
        So many ``crossings`` led from here to there.
        """

        def find_again() -> None:
            finders = [parts for _, parts in self.expand(*self._expanded)]
            for number, mine in enumerate(found):
                mine[:-1] = [parts[number] for parts in finders]

        began = time.monotonic()
        answers = self._answers(lambda i: [self._actors[i].visit.remote(*found[i])], find_again)
        visits = []
        for file, (visited, _) in zip(self._files, answers, strict=True):
            file.write(visited.news[:, 0].tobytes())
            visits.append(visited)
        self._turn += 1
        self._states = [visited.states for visited in visits]
        self._crossings += crossings
        self._bytes += sum(parts[-1].nbytes for parts in found)
        self._bytes += sum(visited.news.nbytes for visited in visits)
        self._account(began, [visited.seconds for visited in visits])
        return visits

    def forget_visited(self) -> None:
        """Have them all forget what they have visited."""
        for actor, file in zip(self._actors, self._files, strict=True):
            actor.forget_visited.remote()
            file.seek(0)
            file.truncate()

    def visited(self) -> list[Words]:
        """The visited set, as ``Visited`` dumps it."""
        dumps = [dump for dump, _ in self._answers(lambda i: [self._actors[i].visited.remote()])]
        tables = [dumps[number % len(dumps)][1 + number] for number in range(lib.SHARDS)]
        return [np.sum([dump[0] for dump in dumps], axis=0), *tables]

    def _answers(
        self, ask: Callable[[int], list[Any]], find_again: Callable[[], None] = lambda: None
    ) -> Iterator[tuple[Any, list[Any]]]:
        """The first answer of each shard, and references to the others.

        A shard that has died is rebuilt and asked again. If its machine has died with something
        that was to be sent from there, that is first found again.
        """
        asked = [ask(number) for number in range(len(self._actors))]
        for number in range(len(self._actors)):
            for _ in range(ATTEMPTS):
                try:
                    answer = ray.get(asked[number][0])
                    break
                except RayActorError:
                    self._replaced += 1
                    self._actors[number] = self._start(number)
                    self._teach(number, packed(self._original.everything()))
                except ObjectLostError:
                    find_again()
                asked[number] = ask(number)
            else:
                raise LimitReached(f"what shard {number} can do: it has died {ATTEMPTS} times")
            yield answer, asked[number][1:]

    def _start(self, number: int, processors: int = 0) -> Any:
        """Start a shard. It waits for so many free processors.

        One that takes the place of another shares those that are left.
        """
        kind = ray.remote(num_cpus=processors, scheduling_strategy="SPREAD")(Shard)
        return kind.remote(number, len(self._files), self._original.shape)

    def _teach(self, number: int, everything: Any) -> None:
        """Have a new shard know all, and have visited what is in its file."""
        actor, file = self._actors[number], self._files[number]
        actor.learn.remote(everything)
        file.seek(0)
        while block := file.read(8 * KEYS_AT_ONCE):
            actor.restore.remote(np.frombuffer(block, np.int64))
