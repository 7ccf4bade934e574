"""The spelling of a network address, which the servers and the client share."""

import re


def split_address(address: str) -> tuple[str, int]:
    """Split ``host:port`` into host and port. Raises ``ValueError``."""
    found = re.fullmatch(r"([^/]+):([0-9]{1,18})", address)
    if not found or int(found[2]) > 65535:
        raise ValueError(
            f"{address[:80]!r} is not an address: give host:port, as in 127.0.0.1:7001"
        )
    return found[1].removeprefix("[").removesuffix("]"), int(found[2])
