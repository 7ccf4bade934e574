"""What the soak test needs of the network between its nodes."""

from collections.abc import Collection
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from tests.support.processes import Node

Link = tuple[int, int]
"""A direction between two members."""


class Network(Protocol):
    """Connects the nodes of one cluster, and disturbs their links."""

    quiet_s: float
    """All messages in flight have arrived after this time without a fault."""

    def place(self, node: Node) -> None:
        """Give a new node its addresses. It may have the number of one that was removed."""

    async def attach(self, node: Node) -> None:
        """Make a node reachable, before each of its starts."""

    def cut(self, links: Collection[Link]) -> AbstractAsyncContextManager[None]:
        """Let nothing pass on these links during the block."""

    def slow(self, links: Collection[Link]) -> AbstractAsyncContextManager[None]:
        """Limit the bandwidth of these links during the block."""

    def close(self) -> None:
        """Remove the network."""
