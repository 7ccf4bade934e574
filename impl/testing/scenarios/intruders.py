"""Programs that are no members, and that must not disturb those that are."""

from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.faults import stray_connections
from impl.testing.scenarios import impostors, members
from impl.testing.simulator.nodes import ServerNode
from spec.log import base_index, term_at
from spec.messages import AppendEntries
from spec.recovery.identity import member_of
from spec.state import Entry, Index, NoOp, Term

KINDS = (
    *impostors.KINDS,
    *("stray connections", "stale leader", "removed nodes", "empty removed nodes"),
)


def start(system: System, kind: str, selector: NodeSelector, wait: float) -> None:
    """Start an intruder at a node or in its place, and let ``wait`` seconds pass."""
    node, details = system.node(selector), system.details(kind, selector)
    if kind in impostors.KINDS:
        system.operate(impostors.run_impostor(system, selector, kind), wait)
    elif kind == "stray connections":
        poses_as = details.choice(system.operator.nodes)
        system.spawn(stray_connections.connect(node, poses_as, details), wait)
    elif kind == "stale leader":
        system.spawn(overwrite_committed_entry(system, node), wait)
    elif system.operator.removed:
        system.operate(members.restart_removed(system, empty="empty" in kind), wait)


async def overwrite_committed_entry(system: System, node: ServerNode) -> None:
    """Check that a follower ignores a leader that stale copies have elected, and restart it.

    Such an election loses writes, so ``StoreMachine`` never lets it happen, and makes up a request.
    """
    injector = system.injector
    if node not in injector.nemesis.idle("process") or node.leads:
        return
    server, leader = node.raft.server, node.raft.leader_id
    if leader is None or server.commit_index <= base_index(server.log):
        return
    term, previous = Term(server.current_term + 1), Index(server.commit_index - 1)
    request = AppendEntries(
        term=term,
        leader_id=leader,
        prev_log_index=previous,
        prev_log_term=term_at(server.log, previous) or Term(0),
        entries=(Entry(term=term, payload=NoOp()),),
        leader_commit=previous,
    )
    system.note(f"{node} is asked to overwrite its committed entry {server.commit_index}")
    node.machine.context().run(node.process.peers.deliver, member_of(leader), request)
    assert node.raft.server == server, f"a stale leader is obeyed: by {node}"
    injector.record("crash", node)  # until a restart, it distrusts the sender
    node.kill()
    node.start()
