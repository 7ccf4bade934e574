"""What the health checks read."""

from typing import Protocol

from impl.consensus.config.settings import Settings
from impl.consensus.membership.admission import Admission
from impl.consensus.node.node import Node
from impl.consensus.spelling import Spelling
from impl.consensus.storage.storage import SqliteStorage
from impl.consensus.storage.writer_threads import DiskThread
from impl.consensus.transport.peers import Peers


class Monitored(Protocol):
    """The parts of an ``impl.consensus.member.Member`` that the checks read."""

    settings: Settings
    spelling: Spelling
    node: Node
    peers: Peers
    admission: Admission
    storage: SqliteStorage
    disk: DiskThread
