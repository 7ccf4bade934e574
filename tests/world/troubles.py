"""What befalls nodes. Each kind begins something, says what it is, and ends it."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from random import Random

from tests.world.disk import TAKES_S
from tests.world.operators import Operator
from tests.world.plan import Trouble
from tests.world.servers import Node

AHEAD_MS = 200, -200, -3_600_000, 3_600_000
FORGETTING = {"lost_disk", "removed_files", "emptied_file", "twin"}
"""With these a member may begin anew, of which the claims of ``spec`` know nothing."""
BAD_S = 4.0
"""So long a disk is bad."""


class Troubles:
    """Plays a plan."""

    def __init__(self, operator: Operator) -> None:
        self.operator = operator
        self.loop = operator.loop
        self.nodes = operator.nodes
        self._busy: set[tuple[Node, str]] = set()
        """What has troubles: the process of a node, its disk, or its network."""
        self.happened: Counter[str] = Counter()
        self.story: list[tuple[Trouble, str]] = []

    async def play(self, plan: Sequence[Trouble]) -> None:
        """Each at its time."""
        began = self.loop.time()
        async with asyncio.TaskGroup() as group:
            for trouble in plan:
                await asyncio.sleep(began + trouble.at_s - self.loop.time())
                group.create_task(self._befall(trouble))

    async def _befall(self, trouble: Trouble) -> None:
        part, kind = KINDS[trouble.kind]
        node = self._victim(trouble, part)
        if node is None:
            return
        self._busy.add((node, part))
        async with kind(self, node, Random(trouble.seed)) as what:
            self.story.append((trouble, what))
            await asyncio.sleep(trouble.lasts_s)
        self._busy.discard((node, part))
        self.happened[trouble.kind] += 1

    def _victim(self, trouble: Trouble, part: str) -> Node | None:
        idle = self.idle(part)
        if trouble.victim is None:
            idle.sort(key=lambda node: not node.server.node.leads)
        elif (node := self.nodes[trouble.victim % len(self.nodes)]) in idle:
            return node
        return idle[0] if idle else None

    def idle(self, part: str) -> list[Node]:
        """The members that run, and of which a part has no troubles."""
        members = [node for node in self.nodes if node not in self.operator.coming]
        return [node for node in members if node.task and (node, part) not in self._busy]

    def others(self, node: Node) -> list[Node]:
        """All but one."""
        return [other for other in self.nodes if other is not node]


Function = Callable[[Troubles, Node, Random], AsyncIterator[str]]
Kind = Callable[[Troubles, Node, Random], AbstractAsyncContextManager[str]]
KINDS: dict[str, tuple[str, Kind]] = {}
"""By name: which part of a node has the trouble, and what it does."""


def kind(part: str) -> Callable[[Function], Function]:
    """One of those that are drawn."""

    def add(function: Function) -> Function:
        KINDS[function.__name__] = part, asynccontextmanager(function)
        return function

    return add


# --- Processes and machines ----------------------------------------------------------------------


@kind("process")
async def crash(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    if random.random() < 0.5:
        node.kill()
        yield f"{node} is killed"
    else:
        node.lose_power(are_names_durable=random.random() < 0.5)
        yield f"{node} loses its power"
    node.start()


@kind("process")
async def blackout(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    all_idle = [node, *troubles.idle("process")]
    for each in all_idle:
        each.lose_power(are_names_durable=random.random() < 0.5)
    yield f"{', '.join(map(str, all_idle))} lose their power"
    for each in all_idle:
        each.start()


@kind("process")
async def restart(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    await node.stop()
    yield f"{node} is stopped in good order"
    node.start()


@kind("process")
async def pause(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    machine = node.machine
    machine.pause()
    yield f"{node} is paused"
    machine.resume()


@kind("process")
async def sleep(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    machine, began = node.machine, troubles.loop.time()
    machine.pause()
    yield f"the machine of {node} sleeps"
    machine.slept_s += troubles.loop.time() - began
    machine.resume()


@kind("process")
async def drift(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    node.speed = random.choice([0.8, 0.98, 1.02, 1.25])
    yield f"the seconds of {node} pass {node.speed} times as fast"
    node.speed = 1.0


@kind("process")
async def set_clock(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    node.wrong_ms = random.choice(AHEAD_MS)
    yield f"the clock of {node} is ahead by {node.wrong_ms} ms"
    node.wrong_ms = 0


@kind("process")
async def transfer(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    yield f"{node} is asked to lead"
    await troubles.operator.transfer(node)


@kind("process")
async def replace(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    yield f"{node} is to be replaced, unless it is the one that all clients know"
    if node.member > 1:
        await troubles.operator.replace(node)


@kind("process")
async def move(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    await node.stop()
    troubles.operator.move(node)
    yield f"{node} moves to another address"
    node.start()


@kind("process")
async def twin(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    """If the member is away meanwhile, the twin may take its place, with a disk that goes."""
    async with troubles.operator.wiping:
        twin = troubles.operator.twin(node)
        twin.start()
        yield f"another process says that it is {node}"
        await twin.stop()
        await troubles.operator.recover(node)


# --- Disks ---------------------------------------------------------------------------------------


@kind("disk")
async def slow_disk(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    node.disk.takes_s = 0.01, random.choice([0.05, 3, 0.9])
    yield f"the disk of {node} takes up to {node.disk.takes_s[1]} s"
    node.disk.takes_s = TAKES_S


@kind("disk")
async def hanging_disk(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    node.disk.hangs = True
    yield f"the disk of {node} hangs"
    node.disk.hangs = False


@kind("disk")
async def full_disk(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    node.disk.is_full, node.disk.frees = True, random.choice([7, 7, 0])
    yield f"the disk of {node} is full, but for up to {node.disk.frees} pages now and then"
    node.disk.is_full = False


@kind("disk")
async def bad_disk(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    _spoil_disk(troubles, node, random)
    yield f"for {BAD_S} s, {node} cannot synchronise some files, and may lose its power after that"


@kind("process")
async def bad_return(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    """A node that has much to catch up with writes other files than one that was there."""
    node.kill()
    yield f"{node} is away, and comes back with a disk that cannot synchronise some files"
    await asyncio.sleep(1)
    _spoil_disk(troubles, node, random)
    node.start()


def _spoil_disk(troubles: Troubles, node: Node, random: Random) -> None:
    def lose_power() -> None:
        if node in troubles.idle("process"):
            node.lose_power(are_names_durable=random.random() < 0.5)
            node.start()

    def fail() -> None:
        if random.random() < 0.7:
            delay_s = random.uniform(0, random.choice([0.2, 2]))
            troubles.loop.call_later(delay_s, lose_power, context=troubles.loop.outside)

    def heal() -> None:
        node.disk.on_failure = None
        node.disk.looked_at.clear()

    node.disk.on_failure, node.disk.bad_share = fail, random.choice([0.5, 0.5, 1])
    troubles.loop.call_later(BAD_S, heal)


@kind("process")
async def lost_disk(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    async with troubles.operator.wiping:
        node.kill()
        node.wipe()
        yield f"{node} loses its disk"
        node.start()
        await troubles.operator.recover(node)


@kind("process")
async def removed_files(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    names = ["store/journal.db-wal", "store/watermark", "store", ""]
    async with _spoilt(troubles, node):
        node.remove(name := random.choice(names))
        yield f"data/{name} of {node} is removed while it runs"


@kind("process")
async def emptied_file(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    async with _spoilt(troubles, node):
        node.empty(name := random.choice(["store/watermark", "store/journal.db-wal"]))
        yield f"data/{name} of {node} is emptied while it runs"


@asynccontextmanager
async def _spoilt(troubles: Troubles, node: Node) -> AsyncIterator[None]:
    async with troubles.operator.wiping:
        yield
        node.kill()
        node.wipe()
        node.start()
        await troubles.operator.recover(node)


# --- The network ---------------------------------------------------------------------------------


@kind("network")
async def cut_off(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    others = [str(other) for other in troubles.others(node)]
    to, of = {(str(node), other) for other in others}, {(other, str(node)) for other in others}
    way, which = random.choice([(to, "reaches none"), (of, "is reached by none"), (to | of, "is")])
    async with _cut(troubles, way):
        yield f"{node} {which} cut off" if which == "is" else f"{node} {which}"


@kind("network")
async def part(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    other = random.choice(troubles.others(node))
    async with _cut(troubles, {(str(node), str(other)), (str(other), str(node))}):
        yield f"{node} and {other} do not reach each other"


@asynccontextmanager
async def _cut(troubles: Troubles, ways: set[tuple[str, str]]) -> AsyncIterator[None]:
    new = ways - troubles.loop.cut
    troubles.loop.cut |= new
    yield
    troubles.loop.cut -= new


@kind("process")
async def wrong_port(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    await node.stop()
    node.flags["listen_peers"] = f"127.0.0.1:{9000 + node.member}"
    node.start()
    yield f"{node} listens where nobody looks for it"
    await node.stop()
    del node.flags["listen_peers"]
    node.start()


@kind("network")
async def slow_link(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    ways = [(str(node), str(other)) for other in troubles.others(node)]
    slow_s = random.choice([0.02, 0.1, 0.4])
    troubles.loop.slow_s.update(dict.fromkeys(ways, slow_s))
    yield f"what {node} sends takes {slow_s} s"
    for way in ways:
        del troubles.loop.slow_s[way]


@kind("network")
async def hanging_link(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    ends = [end for end in troubles.loop.connections if end.machine is node.machine]
    links = [end for end in ends if end.other.machine] or ends
    for end in random.sample(links, min(len(links), 1)):
        end.hangs = True
    yield f"one connection of {node} hangs, and no other"


@kind("network")
async def broken_links(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    for end in [end for end in troubles.loop.connections if end.machine is node.machine]:
        if random.random() < 0.7:
            end.break_off()
    yield f"connections of {node} end in the middle of a message"
