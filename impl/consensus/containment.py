"""Keep an error in serving one client from reaching the node, or the other clients.

The node answers its clients while it applies entries. An exception there would count as one of the
state machine, and stop the node.
"""

import logging
from collections.abc import Callable

log = logging.getLogger("impl.containment")


def contain(work: Callable[..., object], *arguments: object) -> bool:
    """Call a function, and log its exception. Return whether it has succeeded."""
    try:
        work(*arguments)
    except Exception:
        log_contained()
        return False
    return True


def log_contained() -> None:
    """Log the exception that is being handled."""
    log.exception("an error in serving a client")
