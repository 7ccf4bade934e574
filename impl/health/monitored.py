"""What the health checks read."""

from __future__ import annotations

from typing import Protocol

from impl.config.settings import Settings
from impl.membership.admission import Admission
from impl.node.node import Node
from impl.storage.storage import SqliteStorage
from impl.storage.writer_threads import DiskThread
from impl.transport.peers import Peers


class Monitored(Protocol):
    """The parts of an ``impl.member.Member`` that the checks read."""

    settings: Settings
    node: Node
    peers: Peers
    admission: Admission
    storage: SqliteStorage
    disk: DiskThread
