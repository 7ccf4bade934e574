"""What a node of another Raft offers, so that it can be tested and model-checked."""

from collections.abc import Callable, Mapping
from typing import Any, Protocol

Send = Callable[[str, Any], None]
"""Sends a copy of a message to the server with a name."""


class RaftNode(Protocol):
    """One server, which handles one event at a time. Each start calls its class as ``Start``.

    It may also have:

    * ``stores_before_sending = True``, if its driver stores all writes of a call together, and
      only then sends the messages. Otherwise it may crash after any write or message.
    * ``read(answer)``, for a client's read in any role. It may call ``answer(index)``, now or
      later, with the last index that the result reflects.
    * ``extra_actions``, the names of further methods that may be called at any time, such as one
      that compacts the log.
    """

    def election_timeout(self) -> object:
        """Handle the expiry of the election timer, which may happen in any role."""

    def heartbeat(self) -> object:
        """Handle the expiry of the heartbeat timer, which may happen in any role."""

    def propose(self, command: str, /) -> object:
        """Take a client's command. This is called only while the node is leader."""

    def receive(self, source: str, message: Any, /) -> object:
        """Handle a message of a server."""

    def state(self) -> Mapping[str, Any]:
        """Return ``term``, ``role``, ``vote``, ``commit`` and all ``entries``, as in a trace.

        ``machine`` may give its state machine after the entry ``applied``, or else ``commit``.
        """


Start = Callable[[str, list[str], dict[str, Any], Send], RaftNode]
"""Starts a node from its name, the names of its peers, its disk, and the function that sends."""
