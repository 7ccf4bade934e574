"""One run: clients of several kinds work while there are troubles, and what they saw is judged."""

from __future__ import annotations

import asyncio
import gc
import logging
import random
import traceback
import warnings
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest

from impl.cli.nodes import GC_THRESHOLDS
from tests.world.claims import Claims
from tests.world.clients import Clients
from tests.world.disk import Disks
from tests.world.judges import agree, judge_bounds, judge_logs, judge_replicas
from tests.world.logs import Line
from tests.world.network import NetworkLoop
from tests.world.operators import Operator
from tests.world.plan import Trouble, draw
from tests.world.telling import judge_telling
from tests.world.troubles import FORGETTING, KINDS, Troubles

MEMORY = Path("/dev/shm")
WORLD_S = 10.0
"""Of troubles, in one run."""
CLAIMS = 0.25
"""The share of runs in which the claims of ``spec`` are judged, too, which takes as long again."""
ENDS_S = 150.0
"""So long after the troubles, at most, the run is over."""
freeze_modules = cache(gc.freeze)
"""Once in a process: later it would keep the garbage of the world before."""


@dataclass(frozen=True, slots=True)
class Played:
    """What has happened in a run."""

    nodes: int
    operations: int
    happened: Counter[str]
    """How many troubles there were of each kind."""
    story: list[tuple[Trouble, str]]
    """What each trouble was."""
    log: list[Line]
    wrong: str
    """What does not hold; nothing if all is well."""

    def __str__(self) -> str:
        """In a line."""
        happened = ", ".join(f"{count} {kind}" for kind, count in sorted(self.happened.items()))
        return f"{self.nodes} nodes, {self.operations} operations; {happened}"


@contextmanager
def world(seed: int) -> Iterator[tuple[NetworkLoop, Disks]]:
    """Time, a network and disks. Of this process, only what writes to disks is exchanged."""
    random.seed(seed)  # of the clients
    loop, root = NetworkLoop(Random(seed)), logging.getLogger()
    level = root.level
    thresholds = gc.get_threshold()
    gc.set_threshold(*GC_THRESHOLDS)  # as in a node
    freeze_modules()
    root.addHandler(loop.log)
    root.setLevel(logging.INFO)
    with (
        TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None) as place,
        pytest.MonkeyPatch.context() as patch,
        warnings.catch_warnings(),
    ):
        warnings.simplefilter("ignore", ResourceWarning)  # dead processes have closed no file
        disks = Disks(Path(place), patch)
        try:
            yield loop, disks
        finally:
            loop.close()
            gc.collect()
            gc.set_threshold(*thresholds)
            disks.close()
            root.removeHandler(loop.log)
            root.setLevel(level)


def play(seed: int, seconds: float = WORLD_S, only: Collection[int] | None = None) -> Played:
    """Play what a seed stands for, with all its troubles, or with those of some numbers."""
    with world(seed) as (loop, disks):
        run = Run(loop, disks)
        try:
            live = asyncio.wait_for(run.live(seconds, only), seconds + ENDS_S)
            loop.run_until_complete(live)
        except* AssertionError as errors:
            run.wrong = "; ".join(map(str, all_of(errors)))
        except* Exception as errors:
            run.wrong = "\n".join("".join(traceback.format_exception(e)) for e in all_of(errors))
        run.wrong = "\n".join(loop.errors) or run.wrong  # what clients see may come of it
        return run.told()


def all_of(errors: BaseExceptionGroup) -> list[BaseException]:
    """Those in groups, too."""
    return [
        inside
        for error in errors.exceptions
        for inside in (all_of(error) if isinstance(error, BaseExceptionGroup) else [error])
    ]


class Run:
    """The nodes, the clients, and what befalls them."""

    def __init__(self, loop: NetworkLoop, disks: Disks) -> None:
        self.wrong = ""
        self._loop = loop
        self._chance = Random(loop.random.random())
        size = self._chance.choice([3, 3, 3, 5])
        operator = Operator(loop, disks, size, self._chance.choice([12, 60, 120]))
        self._nodes = operator.nodes
        self._troubles = Troubles(operator)
        self._clients = Clients(operator.ports, self._chance)

    async def live(self, seconds: float, only: Collection[int] | None) -> None:
        """Raises ``AssertionError``."""
        loop, nodes, clients = self._loop, self._nodes, self._clients
        plan = draw(self._chance, seconds, len(nodes), list(KINDS))
        lasting = Random(self._chance.random())  # the same, whichever troubles are left out
        claims = Claims(loop)
        if self._chance.random() < CLAIMS and not FORGETTING & {trouble.kind for trouble in plan}:
            for node in nodes:
                node.observe = claims.observe
        looking = asyncio.create_task(claims.go_on())
        for node in nodes:
            node.start()
        await agree(loop, nodes)
        async with clients.working():
            drawn = [t for t in plan if only is None or t.number in only]
            await asyncio.gather(self._troubles.play(drawn), asyncio.sleep(seconds))
            await agree(loop, nodes)
        await agree(loop, nodes)
        for node in nodes:  # what was acknowledged is on the disks
            node.lose_power(are_names_durable=self._chance.random() < 0.5)
            node.start()
        await agree(loop, nodes)
        await clients.judge()
        await agree(loop, nodes)
        judge_replicas(nodes)
        judge_bounds(nodes)
        judge_logs(loop.log, self._troubles.happened)
        looking.cancel()
        for node in nodes:
            node.observe = None  # what follows may break the rules
        await judge_telling(self._troubles, lasting)
        for node in nodes:
            await node.stop()
        assert not self._loop.errors, self._loop.errors

    def told(self) -> Played:
        """What has happened."""
        troubles = self._troubles
        return Played(
            nodes=len(self._nodes),
            operations=self._clients.count,
            happened=troubles.happened,
            story=troubles.story,
            log=self._loop.log.lines,
            wrong=self.wrong,
        )
