"""Read the store in the data directory of a stopped node."""

from impl.backup.restore import replay
from impl.membership.address_book import WithAddresses
from impl.store.store import KeyValueStore


def replayed(storage, owner):
    """Return what the directory covers, and the store after all its entries."""
    machine = WithAddresses(KeyValueStore())
    return replay(storage, owner, machine), machine
