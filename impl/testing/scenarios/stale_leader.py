"""Send a node the request of a leader that stale copies have elected.

Such an election loses writes, so ``StoreMachine`` never lets it happen, and makes up the request.
"""

from __future__ import annotations

from impl.testing.example.system_under_test import System
from impl.testing.simulator.nodes import ServerNode
from spec.log import base_index, term_at
from spec.messages import AppendEntries
from spec.recovery.identity import member_of
from spec.state import Entry, Index, NoOp, Term


async def overwrite_committed_entry(system: System, node: ServerNode) -> None:
    """Check that a follower ignores the request. Then restart it, since it distrusts the sender."""
    injector = system.injector
    if injector.is_suspended or node not in injector.nemesis.idle("process") or node.leads:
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
    injector.record("crash", node)
    node.kill()
    node.start()
