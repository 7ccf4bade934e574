"""The server's encoding of Raft's messages and entries, for programs that drive the rules."""

from typing import cast

from impl.consensus.transport.wire import Malformed, Wire
from spec.messages import Message
from spec.state import Entry

__all__ = ["Malformed", "decode_entry", "decode_message", "encode_entry", "encode_message"]

_MESSAGES, _ENTRIES = Wire(Message), Wire(Entry)


def encode_message(message: Message) -> bytes:
    """Encode the message of a ``Send`` as MessagePack."""
    return _MESSAGES.body(message)


def decode_message(data: bytes) -> Message:
    """Decode a message, and check the type of each field. Raises ``Malformed``."""
    return cast(Message, _MESSAGES.value(data))


def encode_entry(entry: Entry) -> bytes:
    """Encode a log entry, whatever its payload is."""
    return _ENTRIES.body(entry)


def decode_entry(data: bytes) -> Entry:
    """Decode a log entry. Raises ``Malformed``."""
    return cast(Entry, _ENTRIES.value(data))
