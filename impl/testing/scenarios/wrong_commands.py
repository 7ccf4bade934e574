"""Administrative commands that a healthy cluster must refuse, or that must change nothing."""

import asyncio

from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.scenarios import members
from impl.testing.simulator.nodes import ServerNode

REFUSALS = "REFUSED", "NOTLEADER", "NOLEADER", "ERR"


async def send_all(system: System, selector: NodeSelector) -> None:
    """Send the commands to a node and to the leader. The members must stay the same."""
    node, leader = system.node(selector), system.node("leader")
    voters = {voter.member for voter in system.voters()}
    system.note(f"wrong commands are sent to {node} and {leader}")
    for target in dict.fromkeys([node, leader]):
        await asyncio.gather(*(expect_refusal(target, each) for each in _invalid(system, target)))
    await leader.ask("RAFT", "MEMBER", "REMOVE", node.member, "DRYRUN")
    if len(voters) >= 3:
        async with members.stuck_addition(system) as (new, _):
            for learner in sorted(system.operator.joining, key=str):
                await leader.ask("RAFT", "MEMBER", "PROMOTE", learner.member, "DRYRUN")
                await leader.ask("RAFT", "MEMBER", "LEARN", _place_of(learner), "DRYRUN")
            await leader.ask("RAFT", "MEMBER", "REMOVE", new.member)
    now = set(system.operator.voters()) or voters
    assert now == voters, f"a refused, cancelled or dry command changes the voters: to {now}"


async def expect_refusal(node: ServerNode, command: str) -> None:
    """Check that a node refuses a ``RAFT`` command."""
    reply = await node.ask("RAFT", *command.split())
    is_refused = isinstance(reply, str) and reply.startswith(REFUSALS)
    assert is_refused, f"a wrong command is not refused: {command} at {node} gives {reply!r}"


def _place_of(node: ServerNode) -> str:
    return f"{node.member}={node.process.settings.peer_address}"


def _invalid(system: System, target: ServerNode) -> list[str]:
    voter = system.voters()[0]
    return [
        *("INIT", "ACCEPT-ROLLBACK", "TRANSFER 99", "MEMBER RENAME 1"),
        *("MEMBER REMOVE 99", "MEMBER PROMOTE 99", f"MEMBER PROMOTE {voter.member}"),
        *(f"MEMBER ADD {_place_of(voter)}", f"MEMBER LEARN {_place_of(voter)}"),
        *("MEMBER ADD 99=0.0.0.0:8099", "MEMBER ADD 99=127.0.0.1:8098 99=127.0.0.1:8099"),
        *("MEMBER ADD ,", "MEMBER ADD 98=127.0.0.1:8098", f"MEMBER TAKEOVER {target.member}"),
        "MEMBER REMOVE " + " ".join(str(each.member) for each in system.voters()),
    ]
