"""A few seeds of the simulated world; ``python -m tests.world`` plays more, and longer ones."""

from __future__ import annotations

import asyncio
from random import Random

import pytest

from tests.world import run
from tests.world.operators import Operator
from tests.world.plan import Trouble
from tests.world.run import play
from tests.world.servers import Node
from tests.world.story import fewest
from tests.world.telling import TOLD, UNTOLD, judge_telling
from tests.world.troubles import KINDS, Troubles


def test_all_is_well_whatever_happens_and_a_seed_plays_the_same_again() -> None:
    one, other = play(4, seconds=1), play(4, seconds=1)
    assert (str(one), one.story, one.wrong) == (str(other), other.story, "")


def test_only_the_troubles_that_a_failure_needs_are_left() -> None:
    assert fewest(range(20), lambda numbers: {3, 4, 17} <= set(numbers)) == [3, 4, 17]


def test_a_full_disk_ends_no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    plan = [Trouble(node, 0.1, 1, "full_disk", node, seed=1) for node in range(3)]
    monkeypatch.setattr(run, "draw", lambda *_: plan)
    assert not play(1, seconds=1).wrong


@pytest.mark.parametrize("kind", TOLD)
def test_the_operator_is_told_of_what_lasts(live, kind: str) -> None:
    live(lambda operator, *_: judge_telling(Troubles(operator), Random(1), kind))


def test_of_every_trouble_it_is_known_how_it_is_told() -> None:
    assert KINDS.keys() <= TOLD.keys() | UNTOLD.keys()


def test_no_key_outlives_the_time_in_which_all_nodes_were_down(live) -> None:
    async def story(operator: Operator, *nodes: Node) -> None:
        await nodes[0].ask("SET", "k", "v", "EX", "50")
        for node in nodes:
            node.lose_power(are_names_durable=False)
        await asyncio.sleep(60)
        for node in nodes:
            node.start()
        await asyncio.sleep(0.1)
        assert await asyncio.gather(*(node.ask("EXISTS", "k") for node in nodes)) == [0, 0, 0]

    live(story)


def test_an_answer_to_the_process_before_reaches_no_client(live) -> None:
    async def story(operator: Operator, *_: Node) -> None:
        leader, follower, other = operator.by_role()
        await leader.ask("SET", "former", "100")
        await asyncio.sleep(1)
        await follower.stop()
        follower.start()
        await asyncio.sleep(1)
        leader.disk.hangs = other.disk.hangs = True
        former = asyncio.create_task(follower.ask("INCR", "former"))
        await asyncio.sleep(0.05)
        follower.kill()
        follower.start()
        await asyncio.sleep(0.2)
        present = asyncio.create_task(follower.ask("INCR", "present"))
        await asyncio.sleep(0.05)
        leader.disk.hangs = other.disk.hangs = False
        assert (await former, await present) == (None, 1)

    live(story)
