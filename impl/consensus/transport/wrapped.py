"""What release 0.11 sends before it knows a peer's version. Nothing here is sent any more.

Delete this module when upgrades from 0.11 need no longer be rolling.
"""

from __future__ import annotations

import msgspec

from impl.consensus.transport.wire import (
    Forward,
    ForwardFailed,
    LinkMessage,
    Malformed,
    Offer,
    TimeRequest,
)

_OFFER = "speaks 8 "
_TIME_BIT = 1 << 62


def unwrapped(message: LinkMessage) -> LinkMessage:
    """Return the message inside a message, or else the message itself. Raises ``Malformed``."""
    if type(message) is Forward and not message.commands:
        return TimeRequest(sent_us=message.request_id ^ _TIME_BIT)
    if type(message) is ForwardFailed and not message.request_id and message.reason[:9] == _OFFER:
        try:
            return msgspec.json.decode(message.reason.removeprefix(_OFFER), type=Offer)
        except (msgspec.DecodeError, RecursionError) as error:
            raise Malformed(f"invalid offer in a peer's handshake: {error}") from error
    return message
