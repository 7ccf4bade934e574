"""Release 0.5 exported the connection to a single node as ``impl.client_connection``."""

from impl import client_connection
from impl.client import connection

RELEASED = "FULL", "Connection", "Word", "cause_of", "encode", "split_address", "why_unreachable"


def test_the_former_module_has_its_released_names() -> None:
    for name in RELEASED:
        assert getattr(client_connection, name) is getattr(connection, name)
