"""An error in serving one client ends only that client's connection."""

import asyncio
from contextlib import suppress
from random import Random
from unittest.mock import Mock, patch

import pytest
import redis

from impl.consensus.node.node import Node
from impl.consensus.node.requests.forwarding import Forwarding
from impl.consensus.node.requests.pending import NotDone
from impl.consensus.node.requests.writes import Writes
from impl.store.data.revisions import Timeline
from impl.store.data.store import KeyValueStore
from impl.store.redis.execution.fair_scheduling import LargeWriteQueue
from impl.store.redis.execution.pipeline import Pipeline
from impl.store.redis.network.connection import ClientConnection
from impl.store.redis.scripts.prepared_batches import PreparedBatch
from impl.store.redis.watching.tracker import Tracker
from impl.store.redis.watching.tracking_table import TrackingTable
from impl.store.redis.watching.xread_execution import StreamRead
from tests.soak.vanishing_clients import (
    ENDINGS,
    REQUESTS,
    SCRIPT,
    encoded,
    vanish_beside_good_clients,
)
from tests.support.processes import SLOW, Nodes, eventually

TRACKS = "HELLO 3", "CLIENT TRACKING ON", "GET count"
BLOCKS = ("XREAD BLOCK 0 STREAMS watch:count $",)
PLACES = {
    "a write's answer": (Pipeline, "answer", ["INCR count"]),
    "a read's answer": (Pipeline, "answer", ["GET count"]),
    "a large write's answer": (Pipeline, "answer", [f"SET large {'x' * 2_000_000}"]),
    "a reply": (ClientConnection, "_write_replies", ["MULTI", "INCR count", "EXEC"]),
    "the next command": (Pipeline, "finish", ["INCR count", "PING"]),
    "a slice of input": (ClientConnection, "_parse_slice", ["PING"] * 20_000),
    "a script's answer": (PreparedBatch, "answer", [f"EVAL {SCRIPT} 1 count", "INCR count"]),
    "a script's replies": (PreparedBatch, "_count", [f"EVAL {SCRIPT} 1 count", "INCR count"]),
    "a script of this node": (Pipeline, "_end_script", ["EVAL_RO return(1) 0"]),
    "an administrative reply": (Pipeline, "reply", ["RAFT STATUS"]),
    "a watcher's wake-up": (StreamRead, "answer", BLOCKS),
    "a watcher's changes": (StreamRead, "_poll", BLOCKS),
    "an invalidation": (Tracker, "invalidate", TRACKS),
    "an invalidation's turn": (Tracker, "_take_turn", TRACKS),
    "the table of cached keys": (TrackingTable, "invalidate", TRACKS),
}
"""A method that raises an exception, and the commands of the client for which it does."""


async def connect(node):
    return await asyncio.open_connection("127.0.0.1", node.clients)


async def increment(connection) -> bytes:
    connection[1].write(encoded("INCR count"))
    return await asyncio.wait_for(connection[0].readline(), 1)


def works_for(victim, part) -> bool:
    """Return whether an object serves the connection from this address, or all connections."""
    while not isinstance(part, ClientConnection | TrackingTable | None):
        part = part.on_reply.__self__ if isinstance(part, StreamRead) else part._client
    return part is not None and (
        isinstance(part, TrackingTable) or part._transport.get_extra_info("peername") == victim
    )


def take_errors(loop, contained_errors) -> list[str]:
    errors, loop.errors[:], contained_errors[:] = [*loop.errors], [], []
    return errors


@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
@pytest.mark.parametrize("place", PLACES)
def test_an_exception_ends_one_connection_and_the_others_get_their_replies(
    place, role, run_scenario, contained_errors
):
    kind, name, commands = PLACES[place]
    method = getattr(kind, name)

    async def scenario(operator, *nodes):
        node = operator.by_role()[role]
        before, (reader, writer), after = [await connect(node) for _ in range(3)]
        victim, is_armed = writer.get_extra_info("sockname"), commands not in (BLOCKS, TRACKS)

        def faulty(self, *arguments):
            if is_armed and works_for(victim, self):
                raise ZeroDivisionError
            return method(self, *arguments)

        with patch.object(kind, name, faulty), patch.object(operator.loop, "errors", Errors()):
            writer.write(encoded(*commands))
            if not is_armed:  # these clients wait for the writes of the others
                await asyncio.sleep(0.1)
                is_armed = True
            for _ in range(3):
                replies = await asyncio.gather(increment(before), increment(after))
                assert [reply[:1] for reply in replies] == [b":", b":"]
            with suppress(ConnectionResetError):
                await asyncio.wait_for(reader.read(), 1)
            await asyncio.sleep(0.1)
            errors = take_errors(operator.loop, contained_errors)
        assert errors
        assert all("ZeroDivisionError" in error for error in errors)
        assert all(each.raft.refusal is None for each in nodes)

    run_scenario(scenario)


class Errors(list):
    """Errors that do not end the simulation."""

    def __bool__(self):
        return False


LARGE = f"SET large {'x' * 70_000}"
SHARED = {
    "submitting writes": (Writes, "add", "INCR count"),
    "submitting reads": (Node, "read", "GET count"),
    "checking a condition": (KeyValueStore, "decide", "SETRANGE text 5 x"),
    "finding the watchers": (Timeline, "events_after", "XREAD BLOCK 0 STREAMS watch:count $"),
}
"""A method that works for many clients at once, and the command of each."""


@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
@pytest.mark.parametrize("place", SHARED)
def test_an_exception_in_shared_work_leaves_no_client_waiting(
    place, role, run_scenario, contained_errors
):
    kind, name, command = SHARED[place]
    method, raised = getattr(kind, name), []

    async def scenario(operator, *_):
        node = operator.by_role()[role]
        clients = [await connect(node) for _ in range(5)]
        raft, store = node.raft, node.state_machine
        own = raft, raft._writes, store, store.timeline

        def fail_once(self, *arguments, **named):
            is_probe = name == "read" and "deadline" not in named
            if not (raised or is_probe) and any(self is each for each in own):
                raised.append(name)
                raise ZeroDivisionError
            return method(self, *arguments, **named)

        def send():
            for _, writer in clients:
                writer.write(encoded(command))

        if "XREAD" in command:
            send()
            await asyncio.sleep(0.1)
        with patch.object(kind, name, fail_once), patch.object(operator.loop, "errors", Errors()):
            if "XREAD" in command:
                await node.ask("INCR", "count")
            else:
                send()
            for reader, _ in clients:
                with suppress(ConnectionResetError):
                    await asyncio.wait_for(reader.readline(), 3)
            assert take_errors(operator.loop, contained_errors)

    run_scenario(scenario, max_value="100KB")


def test_heartbeats_go_on_after_an_exception(run_scenario):
    async def scenario(operator, *_):
        compaction = operator.by_role()[0].raft._compaction
        with (
            patch.object(compaction, "compact_if_due", side_effect=ZeroDivisionError) as periodic,
            patch.object(operator.loop, "errors", Errors()),
        ):
            await asyncio.sleep(1)
        assert periodic.call_count > 10

    run_scenario(scenario)


def test_a_large_write_that_cannot_begin_ends_its_own_client(contained_errors):
    queue, (first, faulty, last) = LargeWriteQueue(1), (Mock(), Mock(), Mock())
    faulty.begin.side_effect = ZeroDivisionError
    for client in first, faulty, last:
        queue.take(client, 1, client.begin)
    queue.end(first, is_done=True)
    assert [client.abort.called for client in (first, faulty, last)] == [False, True, False]
    assert last.begin.called
    contained_errors.clear()


def test_hundreds_of_large_writes_are_answered_when_a_node_begins_to_refuse(run_scenario):
    async def scenario(operator, *_):
        leader, node, _ = operator.by_role()
        clients = [await connect(node) for _ in range(300)]
        operator.loop.cut.add((str(node), str(leader)))  # so that the writes queue
        for _, writer in clients:
            writer.write(encoded(LARGE))
        await asyncio.sleep(0.2)
        node.raft._refuse_all(NotDone("it was removed"))
        for reader, _ in clients:
            assert (await asyncio.wait_for(reader.readline(), 3)).startswith(b"-")

    run_scenario(scenario)


def test_an_exception_in_answering_one_follower_leaves_the_leader_running(
    run_scenario, contained_errors
):
    answer = Forwarding.answer

    async def scenario(operator, *nodes):
        leader, one, other = operator.by_role()

        def faulty(self, to, *arguments):
            if to == one.raft.server.server_id:
                raise ZeroDivisionError
            answer(self, to, *arguments)

        lost, *served = [await connect(node) for node in (one, other, leader)]
        with (
            patch.object(Forwarding, "answer", faulty),
            patch.object(operator.loop, "errors", Errors()),
        ):
            lost[1].write(encoded("INCR count"))
            replies = await asyncio.gather(*map(increment, served))
            last = await lost[0].readline()
            assert take_errors(operator.loop, contained_errors)
        assert [reply[:1] for reply in replies] == [b":", b":"]
        assert last.startswith(b"-UNKNOWN")
        assert operator.by_role()[0] is leader

    run_scenario(scenario)


def test_an_exception_of_the_state_machine_still_stops_the_node(run_scenario):
    async def scenario(operator, *nodes):
        with patch.object(KeyValueStore, "apply", side_effect=ZeroDivisionError):
            await increment(await connect(operator.by_role()[0]))
            await asyncio.sleep(5)

    with pytest.raises(AssertionError, match=r"cannot be applied \(ZeroDivisionError"):
        run_scenario(scenario)


@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
def test_a_connection_may_be_reset_while_its_transaction_commits(role, run_scenario):
    async def scenario(operator, *nodes):
        node = operator.by_role()[role]
        (reader, writer), other = await connect(node), await connect(node)
        writer.write(encoded("MULTI", "INCR count", "EXEC"))
        await reader.readline()
        writer.transport.reset_connection()
        await asyncio.sleep(0.5)
        assert await increment(other) == b":2\r\n"

    run_scenario(scenario)


@pytest.mark.slow
def test_a_real_node_logs_and_counts_a_contained_error(tmp_path):
    nodes = Nodes(tmp_path, 1)
    (node,) = nodes.values()
    node.program = ("tests.support.server_with_a_faulty_reply",)
    try:
        nodes.start()
        client = redis.Redis(port=node.clients, retry=None)
        client.set("k", "fail")
        assert node.metric("raft_internal_errors_total") == 0
        with pytest.raises(redis.ConnectionError):
            client.set("k", "other", get=True)
        assert client.get("k") == b"other"
        assert node.metric("raft_internal_errors_total") == 1
        (traceback,) = eventually(node.tracebacks, "the traceback is logged")
        assert "ZeroDivisionError: injected" in traceback
        assert traceback.endswith("in encode_or_raise")
    finally:
        nodes.stop()
        node.starts.clear()  # that traceback was expected


@pytest.mark.slow
def test_real_nodes_serve_a_good_client_beside_clients_that_vanish(tmp_path):
    nodes = Nodes(tmp_path, 3, **SLOW)
    try:
        nodes.start()
        addresses, count = [node.address for node in nodes.values()], 0
        while count < 2 * len(addresses) * len(REQUESTS) * len(ENDINGS):
            count += asyncio.run(vanish_beside_good_clients(addresses, Random(count), 3))
        assert [node.metric("raft_internal_errors_total") for node in nodes.values()] == [0, 0, 0]
    finally:
        nodes.stop()
