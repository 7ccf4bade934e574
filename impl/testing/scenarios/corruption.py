"""Corrupt the files of a node, which must refuse them, repair them, or have lost nothing."""

import asyncio
import re
import shutil
from contextlib import suppress
from pathlib import Path
from random import Random

from impl.consensus.member import TICK_S, open_directory
from impl.consensus.storage.application_marker import bind_directory
from impl.consensus.storage.files import DirectoryInUse
from impl.consensus.storage.journal import requires_identity
from impl.consensus.storage.snapshots import Reference
from impl.testing.example.system_under_test import System
from impl.testing.observation.situations import Situation
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import RECOVERY_S
from impl.testing.simulator.nodes import ServerNode

BLOCK = 64
"""Places are chosen by blocks, so that SQLite's random salts do not change what a seed does."""
ZEROED_BYTES = 1024
TRIALS = 12
"""How many kinds of corruption one stop of a node is used for."""


async def corrupt_while_stopped(system: System, node: ServerNode, random: Random) -> None:
    """Start a node on one corrupt file after another, and then on its intact directory.

    If it accepts a directory, the model of its disk checks that it loads all that it had stored.
    """
    nemesis = system.injector.nemesis
    is_idle = node in nemesis.idle("process") and node in nemesis.idle("disk")
    if not is_idle:
        return
    system.injector.record("corruption", node)
    with nemesis.occupy(node, "process"), nemesis.occupy(node, "disk"):
        if node.raft.refusal is None:  # otherwise it may be stopping
            _check_second_process_is_refused(node)
        await _opens(node)  # this updates a watermark that a full disk has left behind
        intact = node.copy()
        node.may_fail = True
        for _ in range(TRIALS):
            paths = [*node.data.rglob("*"), *node.data.glob("store/journal*")]  # the journal twice
            target = random.choice(sorted(paths))
            system.note(f"{node} starts after {_corrupt(system, node, target, random)}")
            if not await _opens(node):
                system.timeline.reach(Situation.DAMAGE_REFUSED)
            shutil.rmtree(node.place)
            shutil.copytree(intact, node.place)
        await _check_wrong_directory_is_refused(node, random)
        shutil.rmtree(node.place)
        intact.rename(node.place)
        node.settle()
        node.may_fail = False
        nemesis.restart(node)


def _check_second_process_is_refused(node: ServerNode) -> None:
    with suppress(DirectoryInUse):
        open_directory(node.process.settings).close()
        raise AssertionError(f"a second process can open a directory: that of {node}")


async def _check_wrong_directory_is_refused(node: ServerNode, random: Random) -> None:
    """Check that a node does not start on an intact directory that is not meant for it."""
    flags, watermark = node.flags.copy(), node.data / "store" / "watermark"
    mistakes = ["application", "format", "cluster", "type of file"]
    if requires_identity(watermark):
        mistakes.append("cluster ID")
    match mistake := random.choice(mistakes):
        case "cluster ID":
            node.flags["cluster_id"] = 16 * "0"
        case "application":
            bind_directory(other := node.place / "other", "Replica")
            shutil.copytree(other, node.data, dirs_exist_ok=True)
        case "format":
            watermark.write_bytes(re.sub(rb"\d\n", b"9\n", watermark.read_bytes(), count=1))
        case "cluster":
            node.flags["cluster"] = "another"
        case _:
            node.flags["data_dir"] = str(watermark)
    assert not await _opens(node), f"a wrong directory is accepted: another {mistake} at {node}"
    node.flags = flags


async def _opens(node: ServerNode) -> bool:
    """Return whether a new process accepts the directory. It is killed before it does more."""
    node.kill()
    node.start()
    await asyncio.sleep(0)
    has_opened = node.task is not None
    node.kill()
    return has_opened


async def corrupt_while_running(system: System, node: ServerNode, random: Random) -> None:
    """Corrupt a file whose contents a healthy node has in memory, and check that it is replaced."""
    await asyncio.sleep(2 * TICK_S)  # until a compaction that is due has happened
    files = [node.data / "store" / "identity", node.data / "addresses.json"]
    if (snapshot := node.raft.server.log.snapshot) is not None:
        files += 2 * [node.data / "snapshots" / Reference.of(snapshot.data).digest.hex()]
    target = random.choice([file for file in files if file.exists()])
    await asyncio.sleep(2 * TICK_S)  # until the node has first looked at a new file
    if not target.exists():
        return
    node.may_fail = True
    system.note(f"{node} runs on after {_corrupt(system, node, target, random)}")
    node.settle()  # this changes the time stamps of the journal too, so the node verifies it
    if target.exists():
        target.touch()  # another program has written it; bit rot is found only by reading
    await asyncio.sleep(2 * TICK_S)
    await until(system.loop, lambda: not node.process.storage.lacks_snapshot, RECOVERY_S)
    node.may_fail = False
    system.injector.record("power_loss", node)
    system.note(f"{node} loses power")
    node.lose_power()
    node.start()
    await asyncio.sleep(0)


def _corrupt(system: System, node: ServerNode, target: Path, random: Random) -> str:
    """Delete or change a file or a folder, and describe that."""
    name = target.relative_to(node.data)
    if target.is_dir():
        shutil.rmtree(target)
        return f"{name} was deleted"
    content = bytearray(target.read_bytes())
    used = [at for at in range(0, len(content), BLOCK) if any(content[at : at + BLOCK])]
    foreign = random.choice(system.operator.nodes).data / name
    kind = random.choice(["delete", "truncate", "flip", "flip", "flip", "zero", "foreign"])
    if kind == "delete" or not used:
        target.unlink()
        return f"{name} was deleted"
    if kind == "foreign" and foreign != target and foreign.exists():
        shutil.copyfile(foreign, target)
        return f"{name} was replaced by that of another node"
    offset = min(random.choice(used) + random.randrange(BLOCK), len(content) - 1)
    if kind == "truncate":
        target.write_bytes(content[:offset])
        return f"{name} was truncated to {offset} bytes"
    if kind == "zero":
        end = min(offset + ZEROED_BYTES, len(content))
        target.write_bytes(content[:offset] + bytes(end - offset) + content[end:])
        return f"bytes {offset} to {end} of {name} were zeroed"
    content[offset] ^= 1 << random.randrange(8)
    target.write_bytes(content)
    return f"a bit of {name} was flipped at offset {offset}"
