"""What one client asks for in one go costs no leader its place."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from impl.node import apply_grace_period as grace
from impl.node.applying import Applying
from impl.node.limits import Limits
from spec.state import Server, ServerId
from tests.support.simulation import World

LARGE = bytes(4 << 20)
APPLIED_S = 0.9 * len(LARGE) * grace.APPLY_S_PER_BYTE


def leading(world: World) -> ServerId | None:
    return next((server for server, node in world.nodes.items() if node.leads), None)


def with_a_large_entry() -> tuple[World, ServerId]:
    """The followers have it, and do not know yet that it is committed."""
    world = World()
    world.go_well(1.0)
    leader = leading(world)
    assert leader is not None
    world.write(leader, b"SET", b"k", LARGE)
    while not all(len(node.server.log.entries) > 1 for node in world.nodes.values()):
        world.go_well(0.001)
    return world, leader


@pytest.mark.parametrize("is_patient", [True, False])
def test_a_leader_that_applies_a_large_entry_stays(
    is_patient: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not is_patient:
        monkeypatch.setattr(grace.Grace, "left_s", lambda *_: 0.0)
    world, leader = with_a_large_entry()
    clock = world.clocks[leader]
    links = {way for other in world.nodes for way in ((leader, other), (other, leader))}
    world.clocks[leader] = SimpleNamespace(next_call=lambda: float("inf"), run=lambda: None)
    world.hanging.add(leader)
    world.stalled |= links
    world.go_well(APPLIED_S)  # it does nothing else
    world.clocks[leader] = clock
    world.hanging.clear()
    world.stalled.clear()
    world.go_well(1.0)
    assert (leading(world) == leader) == is_patient


def test_a_leader_that_has_failed_is_replaced_all_the_same() -> None:
    world, leader = with_a_large_entry()
    world.crash(leader)
    world.go_well(0.9)
    assert leading(world) is not None


def test_a_leader_waits_for_followers_that_apply_what_it_has_applied() -> None:
    now = [0.0]
    waiting = grace.Grace(SimpleNamespace(now=lambda: now[0]))
    world = World()
    world.go_well(1.0)
    server = world.nodes[leading(world)].server
    assert waiting.left_s(server, 0) == 0.0
    waiting.applied_in(1.0)
    assert waiting.left_s(server, 0) == 4.0
    now[0] += 3.5
    assert waiting.left_s(server, 0) == pytest.approx(0.5)


def test_a_leader_sends_heartbeats_while_it_waits_for_the_others() -> None:
    world = World()
    world.go_well(1.0)
    leader = leading(world)
    world.nodes[leader]._grace.applied_in(0.2)
    world.blocked = {(other, leader) for other in world.nodes}
    world.go_well(0.6)
    assert [node.leader_id for node in world.nodes.values()] == [leader] * 3


def test_a_node_that_has_much_to_apply_is_there_in_between(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(limits=Limits())
    world.go_well(1.0)
    late = next(server for server, node in world.nodes.items() if not node.leads)
    world.crash(late)
    for _ in range(8):
        world.write(leading(world), b"SET", b"k", bytes(30_000))
        world.go_well(0.01)
    applied: list[int] = []
    go_on = Applying.go_on

    def observed(applying: Applying, server: Server) -> None:
        before = applying.index
        go_on(applying, server)
        applied.append(applying.index - before)

    monkeypatch.setattr(Applying, "go_on", observed)
    world.start(late)
    world.go_well(0.5)
    assert max(applied) <= 2, "a large entry, and perhaps the blank one before it"
    assert sum(applied) >= 8


def test_after_a_start_nobody_is_waited_for() -> None:
    world, _ = with_a_large_entry()
    for server in list(world.nodes):
        world.crash(server, synced=9)
    world.packets.clear()
    for server in world.disks:
        world.start(server)
    world.go_well(0.9)
    assert leading(world) is not None
