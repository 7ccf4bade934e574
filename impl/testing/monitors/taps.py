"""Observe the calls of one object's method, without changing the class or what the method does."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from impl.consensus.transport.wire import PeerMessage
from impl.testing.simulator.nodes import Node


def tap(owner: object, method: str, wrapper: Callable[..., object]) -> None:
    """Let ``wrapper`` take the calls of a method. Its first argument is the original method."""
    setattr(owner, method, partial(wrapper, getattr(owner, method)))


def tap_messages(node: Node, observer: Callable[[int, PeerMessage], None]) -> None:
    """Show an observer each message that the node's process sends, after the receiver's number."""

    def send(original: Callable[..., bool], to: int, message: PeerMessage) -> bool:
        observer(to, message)
        return original(to, message)

    tap(node.process.peers, "send", send)
