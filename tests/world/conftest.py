"""Stories that are told by hand, in the world in which seeds draw theirs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.world.judges import agree
from tests.world.operators import Operator
from tests.world.run import world


@pytest.fixture
def live() -> Callable[..., None]:
    """Let something happen to nodes that have a leader; the story gets them behind the operator."""

    def live(story: Callable[..., Awaitable[None]], size: int = 3, seed: int = 1, **flags) -> None:
        async def begin() -> None:
            for node in operator.nodes:
                node.flags |= flags
                node.start()
            await agree(loop, operator.nodes)
            await story(operator, *operator.nodes)

        with world(seed) as (loop, disks):
            operator = Operator(loop, disks, size)
            loop.run_until_complete(asyncio.wait_for(begin(), 600))
            assert not loop.errors

    return live
