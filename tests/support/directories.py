"""Read the store in the data directory of a stopped node."""

from impl.consensus.backup.restore import replay
from impl.consensus.membership.address_book import WithAddresses
from impl.store.data.store import KeyValueStore


def replayed(storage, owner):
    """Return what the directory covers, and the store after all its entries."""
    machine = WithAddresses(KeyValueStore())
    return replay(storage, owner, machine), machine
