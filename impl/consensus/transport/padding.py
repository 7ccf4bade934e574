"""Padding: bytes without a meaning, whose receipts tell how fast a link is.

It travels as the response to a request that is never made.
"""

from impl.consensus.transport.wire import PEER, ForwardFailed, LinkMessage

MAX_PADDING_BYTES = 4 << 20
_NO_REQUEST = 1


def padding_frame(size: int) -> bytes:
    """Return a frame with so many bytes of padding, up to the limit."""
    blanks = " " * min(size, MAX_PADDING_BYTES)
    return PEER.frame(ForwardFailed(request_id=_NO_REQUEST, unknown=True, reason=blanks))


def is_padding(message: LinkMessage) -> bool:
    """Return whether a message is to be dropped when it has arrived."""
    if type(message) is not ForwardFailed:
        return False
    return message.request_id == _NO_REQUEST and not message.reason.strip()
