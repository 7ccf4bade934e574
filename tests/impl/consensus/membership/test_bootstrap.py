"""With default settings, no second cluster forms, and a node that waits says for whom."""

import asyncio
import re

import pytest

from impl.testing import Operator, ServerNode
from tests.impl.consensus.backup.test_restores import ready
from tests.impl.consensus.membership.test_cluster_identity import cluster_ids, leaders
from tests.impl.consensus.membership.test_lost_data import all_have, start, wipe


async def says_everywhere(node: ServerNode, text: str) -> None:
    assert text in node.problems()["no-cluster"].text
    assert text in node.logged()
    assert text in await node.ask("GET", "k")


def test_an_empty_majority_waits_for_the_member_that_has_the_data(run_scenario) -> None:
    async def scenario(operator: Operator, first: ServerNode, *others: ServerNode) -> None:
        assert await first.ask("SET", "k", "v") == b"OK"
        first.kill()
        wipe(*others)
        start(*others)
        await asyncio.sleep(6)
        assert not leaders(others)
        await says_everywhere(others[0], "n1 is not connected, and may have a cluster's data")
        first.start()
        await asyncio.sleep(2)
        assert len(cluster_ids(operator.nodes)) == 1

    run_scenario(scenario)


def test_a_first_start_waits_for_the_last_member(run_scenario) -> None:
    async def scenario(operator: Operator, n1: ServerNode, *others: ServerNode) -> None:
        wipe(*operator.nodes)
        n1.start()
        await asyncio.sleep(6)
        await says_everywhere(n1, "n2 is not connected")
        await says_everywhere(n1, "n3 is not connected")
        start(*others)
        await ready(*operator.nodes)

    run_scenario(scenario)


@pytest.mark.parametrize(
    "flags", [{"bootstrap": "false"}, {"join": "true"}, {"cluster_id": 16 * "a"}], ids=str
)
def test_a_first_start_names_the_member_that_may_not_bootstrap(run_scenario, flags) -> None:
    async def scenario(operator: Operator, n1: ServerNode, _: ServerNode, n3: ServerNode) -> None:
        wipe(*operator.nodes)
        n3.flags |= flags
        start(*operator.nodes)
        await asyncio.sleep(6)
        await says_everywhere(n1, "n3 may not create one: see its --bootstrap")

    run_scenario(scenario)


def test_a_longer_list_does_not_split_a_cluster_of_one(run_scenario) -> None:
    async def scenario(operator: Operator, first: ServerNode) -> None:
        assert await first.ask("SET", "k", "v") == b"OK"
        await first.stop()
        new = [operator.prepare(member, joins=False) for member in (2, 3)]
        for node in operator.nodes:
            node.flags["members"] = operator.members()
        start(*new)
        await asyncio.sleep(4)
        assert not leaders(new)
        first.start()
        await ready(first)
        added = await first.ask("RAFT", "MEMBER", "ADD", *operator.members().split(",")[1:])
        assert b'"done": true' in added
        await all_have(operator, b"v")

    run_scenario(scenario, 1)


@pytest.mark.parametrize("how", ["ADD", "LEARN", "REPLACE 1"])
def test_a_sole_founder_grows_only_with_the_setting_that_it_names(run_scenario, how) -> None:
    async def scenario(operator: Operator, first: ServerNode) -> None:
        _, address = operator.start_new()
        words = "RAFT", "MEMBER", *how.split(), address
        refusal = await first.ask(*words)
        await first.stop()
        first.flags["members"] = re.search(r"restart it with --members (\S+)$", refusal)[1]
        assert first.flags["members"] == operator.members()
        first.start()
        await ready(first)
        assert b'"done": true' in await first.ask(*words)

    run_scenario(scenario, 1)


def test_a_founder_that_has_grown_starts_only_with_the_setting_that_it_names(run_scenario) -> None:
    async def scenario(operator: Operator, first: ServerNode) -> None:
        alone = first.flags["members"]
        await operator.add_several(2)
        assert await first.ask("SET", "k", "v") == b"OK"
        await asyncio.sleep(1)
        await first.stop()
        first.flags["members"] = alone
        first.may_fail = True
        first.start()
        await asyncio.sleep(0.1)
        assert first.reason.endswith(f"restart it with --members {operator.members()}")
        first.flags["members"] = operator.members()
        first.start()
        await all_have(operator, b"v")

    run_scenario(scenario, 1)
