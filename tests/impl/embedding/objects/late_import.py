"""A module that a command imports at its first use."""

from enum import StrEnum


class State(StrEnum):
    """Its members are stored in a field of strings."""

    PAID = "paid"
