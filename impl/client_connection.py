"""The released name of ``impl.client.connection``."""

from impl.client.connection import (
    FULL,
    Connection,
    Word,
    cause_of,
    encode,
    split_address,
    why_unreachable,
)

__all__ = ["FULL", "Connection", "Word", "cause_of", "encode", "split_address", "why_unreachable"]
