"""What a simulated minute costs: ``python -m tests.world.speed``.

Three nodes with the default settings answer a hundred commands a second, half of them writes.
"""

from __future__ import annotations

import asyncio
import time

from impl.connection import Connection, encode
from tests.soak.faults import SETTINGS
from tests.world.judges import agree
from tests.world.operators import Operator
from tests.world.run import world

SECONDS, CLIENTS, EACH_S = 60, 10, 0.1


async def use(operator: Operator, number: int) -> int:
    """One client, on one of the nodes; how many answers it has got."""
    loop, port = operator.loop, operator.ports[number % len(operator.ports)]
    connection = await Connection.open(f"127.0.0.1:{port}")
    began, count = loop.time() + number * EACH_S / CLIENTS, round(SECONDS / EACH_S)
    for step in range(count):
        await asyncio.sleep(began + step * EACH_S - loop.time())
        words = ("GET", number) if (step + number) % 2 else ("SET", number, step)
        reply = await connection.request(encode(words))[0]
        assert not isinstance(reply, Exception), reply
    return count


async def minute(operator: Operator) -> str:
    """Play it."""
    for node in operator.nodes:
        node.flags = {name: text for name, text in node.flags.items() if name not in SETTINGS}
        node.start()
    await agree(operator.loop, operator.nodes)
    began = time.process_time()
    counts = await asyncio.gather(*(use(operator, number) for number in range(CLIENTS)))
    took_s = time.process_time() - began
    return f"{sum(counts)} commands in {SECONDS} s took {took_s:.2f} s of processor time"


if __name__ == "__main__":
    with world(1) as (loop, disks):
        print(loop.run_until_complete(minute(Operator(loop, disks, 3))))
