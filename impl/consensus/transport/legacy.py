"""The form in which releases before 0.5 exchange offers and time requests.

They close a connection on an unknown message, so these travel inside messages that all know:

* An offer is the text of a ``ForwardFailed`` for request 0, which release 0.1 ignores.
* A time request is a ``Forward`` without commands, which release 0.1 takes for an empty write.
"""

from __future__ import annotations

import re

import msgspec

from impl.consensus.transport.wire import (
    VERSION,
    Forward,
    ForwardDone,
    ForwardFailed,
    LinkMessage,
    Malformed,
    Offer,
    TimeRequest,
    TimeResponse,
    TimeUnsupported,
)
from spec._util.fast_replace import replace
from spec.messages import AppendEntriesMismatch
from spec.state import Index, Term

RETRY_TERM_SINCE = 5
"""The first wire version in which ``AppendEntriesMismatch`` has ``retry_term``."""
UNCHANGED_SINCE = 8
"""The first wire version that needs no translation."""
TIME_BIT = 1 << 62
"""Distinguishes the ID of this node's time requests from that of its forwarded commands."""


def for_version(message: LinkMessage, version: int) -> LinkMessage:
    """Return a message in the form that a peer of this wire version understands."""
    if version >= UNCHANGED_SINCE:
        return message
    match message:
        case Offer():
            reason = f"speaks {message.newest} {msgspec.json.encode(message).decode()}"
            return ForwardFailed(request_id=0, unknown=False, reason=reason)
        case TimeRequest():
            return Forward(request_id=message.sent_us ^ TIME_BIT, commands=())
        case TimeResponse():
            clocks = msgspec.msgpack.encode([message.cluster_ms, message.is_known, message.wall_ms])
            request_id = message.sent_us ^ TIME_BIT
            return ForwardDone(request_id=request_id, index=Index(0), results=(clocks,))
        case AppendEntriesMismatch() if version < RETRY_TERM_SINCE:
            return replace(message, retry_term=Term(0))
        case _:
            return message


def unwrapped(message: LinkMessage) -> LinkMessage:
    """Return the message inside a message, or else the message itself. Raises ``Malformed``."""
    if type(message) is Forward and not message.commands:
        return TimeRequest(sent_us=message.request_id ^ TIME_BIT)
    if type(message) is ForwardDone and message.request_id & TIME_BIT:
        return _time_in(message)
    if type(message) is ForwardFailed:
        if message.request_id == 0:
            return _offer_in(message.reason)
        if message.request_id & TIME_BIT:
            return TimeUnsupported(sent_us=message.request_id ^ TIME_BIT, is_in_log=False)
    return message


def _time_in(done: ForwardDone) -> TimeResponse | TimeUnsupported:
    sent_us = done.request_id ^ TIME_BIT
    if not done.results:
        return TimeUnsupported(sent_us=sent_us, is_in_log=True)
    try:
        clocks = msgspec.msgpack.decode(done.results[0], type=tuple[int, bool, int])
    except msgspec.DecodeError as error:
        raise Malformed(f"invalid response to a time request: {error}") from error
    cluster_ms, is_known, wall_ms = clocks
    return TimeResponse(sent_us=sent_us, cluster_ms=cluster_ms, is_known=is_known, wall_ms=wall_ms)


def _offer_in(reason: str) -> Offer:
    matched = re.match(r"speaks (\d{1,9})\b( \{.*)?", reason)
    if not matched or not matched[2]:
        return Offer(int(matched[1]) if matched else VERSION)
    try:
        return msgspec.json.decode(matched[2], type=Offer)
    except (msgspec.DecodeError, RecursionError) as error:
        raise Malformed(f"invalid offer in a peer's handshake: {error}") from error
