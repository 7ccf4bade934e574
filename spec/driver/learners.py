"""Whom a learner asks for a read index (D4.2.1, D6.4).

A follower sends its request to all peers of its configuration. But no entry names the first members
of a cluster, so until they change, a learner has no peers. It knows only who sends it entries.
"""

from spec.events import Effects, Event, ReadRequest
from spec.messages import ReadIndexRequest
from spec.state import Follower, Server


def unaddressed_request(server: Server, event: Event, effects: Effects) -> ReadIndexRequest | None:
    """Return the request that a step would have sent, if the server knew a peer.

    The driver may send it to any server: only a leader responds, after a round of heartbeats.
    """
    if isinstance(event, ReadRequest) and isinstance(server.role, Follower) and not effects:
        return ReadIndexRequest(term=server.current_term, read_id=event.read_id)
    return None
