"""``bench`` against a node that is slow to respond."""

import asyncio
from contextlib import suppress

import hiredis

from impl.consensus.config.address import Address
from impl.store.cli.bench import Load, _bench
from impl.store.cli.common import ClusterAccess


async def interrupt_bench(without_leader):
    """Cancel ``bench`` during its first write, and return the events in order.

    The first ``without_leader`` requests for the leader's address find none.
    """
    events, writes = [], asyncio.Event()

    async def serve(reader, writer):
        parser, is_greeting = hiredis.Reader(), True
        while data := await reader.read(1000):
            parser.feed(data)
            while words := parser.gets():
                is_skipped = is_greeting and words[0] == b"RAFT"  # its reply is not used
                writer.write(b"$-1\r\n" if is_skipped else await answer(words))
                is_greeting = False
        writer.close()

    async def answer(words):
        if words[0] == b"RAFT":
            events.append("asked")
            is_known = len(events) > without_leader
            return b"+%b\r\n" % str(address).encode() if is_known else b"$-1\r\n"
        if words[0] == b"SET":
            writes.set()
            await asyncio.sleep(0.1)
            events.append("written")
        return b"+OK\r\n"

    async with await asyncio.start_server(serve, "127.0.0.1") as server:
        address = Address(*server.sockets[0].getsockname())
        load = Load(reads=0, keys=[b"k"], value=b"v", seconds=60, password=None)
        task = asyncio.create_task(
            _bench(ClusterAccess(endpoints=(address,)), load, 1, spread=False)
        )
        task.add_done_callback(lambda _: writes.set())
        await writes.wait()
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
        return [*events, "ended"]


def test_interrupted_bench_finishes_its_write_before_it_ends():
    assert asyncio.run(interrupt_bench(without_leader=0)) == ["asked", "written", "ended"]


def test_bench_waits_for_the_end_of_an_election():
    assert asyncio.run(interrupt_bench(without_leader=2))[:3] == ["asked"] * 3
