"""The claims of ``spec``, held against what whole servers do."""

from __future__ import annotations

import asyncio

from spec.cluster import Elected, facts
from spec.events import Effects, Event
from spec.properties.base import Step
from spec.properties.catalog import PROPERTIES
from spec.raft import SERVER
from spec.state import Server
from tests.support.cluster import SHAPES, ClaimBroken, Cluster, Shape
from tests.world.loop import Loop

OFTEN_S = 0.2
"""Between two looks at all servers."""
STEPS = [c for c in PROPERTIES if SHAPES[c.name] is Shape.STEP and c.in_force(SERVER)]


class Claims:
    """Each step is judged, and now and then all servers and elections together."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._judge = Cluster(size=0, options=SERVER)

    def observe(self, before: Server, event: Event, after: Server, effects: Effects) -> None:
        """A node took a step."""
        if after is before and not effects:
            return
        judge = self._judge
        judge.servers[after.server_id] = after
        new = facts(before, after, effects)
        judge.history |= dict.fromkeys(fact for fact in new if isinstance(fact, Elected))
        try:
            for claim in STEPS:
                judge.judge(claim, Step(before, event, after, effects))
        except ClaimBroken as error:
            self._loop.errors.append(str(error))

    async def go_on(self) -> None:
        """Look until cancelled."""
        while True:
            for shape in (Shape.PRESENT, Shape.PRESENT_AND_HISTORY, Shape.HISTORY):
                try:
                    self._judge.check(shape)
                except ClaimBroken as error:
                    self._loop.errors.append(str(error))
            await asyncio.sleep(OFTEN_S)
