"""The faults of the simulator, and how they are reported."""

import asyncio

import pytest

from impl.testing import FAULTS, Operator, ServerNode
from impl.testing.running.shrinking import minimize
from tests.support.fault_reports import REPORT_S, REPORTS, check_reported

UNREPORTED = {
    "blackout": "no node runs that could report it",
    "partition": "with three nodes it is the same as isolate",
    "bad_return": "it is a crash followed by a bad disk",
    "new_ip_address": "without host names it is only a restart",
    "transfer": "the operator does it",
    "replace": "the operator does it",
    "hung_connection": "it does not last: the connection is reopened",
    "narrow_link": "it delays only long messages",
    "reset_links": "it does not last: the connections are reopened",
    "reset_connections": "it does not last: the connections are reopened",
}


def test_shrinking_keeps_only_the_steps_needed_for_the_failure() -> None:
    assert minimize(range(20), lambda numbers: {3, 4, 17} <= set(numbers)) == [3, 4, 17]


@pytest.mark.slow
@pytest.mark.parametrize("fault", REPORTS)
def test_a_lasting_fault_is_reported(run_scenario, fault: str) -> None:
    run_scenario(lambda operator, node, *_: check_reported(operator, fault, node, lasts_s=REPORT_S))


def test_every_fault_is_listed_as_reported_or_unreported() -> None:
    assert FAULTS.keys() <= REPORTS.keys() | UNREPORTED.keys()


def test_keys_expire_during_cluster_downtime(run_scenario) -> None:
    async def scenario(operator: Operator, *nodes: ServerNode) -> None:
        await nodes[0].ask("SET", "k", "v", "EX", "50")
        for node in nodes:
            node.lose_power(are_names_durable=False)
        await asyncio.sleep(60)
        for node in nodes:
            node.start()
        await asyncio.sleep(0.1)
        assert await asyncio.gather(*(node.ask("EXISTS", "k") for node in nodes)) == [0, 0, 0]

    run_scenario(scenario)


def test_a_reply_to_a_previous_incarnation_reaches_no_client(run_scenario) -> None:
    async def scenario(operator: Operator, *_: ServerNode) -> None:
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

    run_scenario(scenario)
