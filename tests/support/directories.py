"""Read the store in the data directory of a stopped node."""

from contextlib import closing

from impl.consensus.backup.restore import replay
from impl.consensus.member import open_directory
from impl.consensus.membership.address_book import WithAddresses
from impl.consensus.membership.identity_files import store_identity
from impl.store.config.sources import configure
from impl.store.data.store import KeyValueStore
from spec.recovery.identity import founder_of, incarnation_of


def replayed(storage, owner):
    """Return what the directory covers, and the store after all its entries."""
    machine = WithAddresses(KeyValueStore())
    return replay(storage, owner, machine), machine


def bootstrap_as_a_majority(*nodes):
    """Start simulated nodes on directories as 0.11 left them if a listed member was late."""
    cluster = frozenset(incarnation_of(node.member, 1) for node in nodes)
    for node in nodes:
        settings = configure(node.flags, {}, None).settings
        with closing(open_directory(settings, wal_bytes=0)) as storage:
            storage.load()
            store_identity(storage, founder_of(cluster, node.member))
        node.start()
