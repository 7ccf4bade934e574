"""All properties and witnesses, in the order in which they are checked."""

from spec.invariants import FIGURE_3
from spec.properties.check_quorum import CHECK_QUORUM
from spec.properties.clients import CLIENTS
from spec.properties.commitment import COMMITMENT
from spec.properties.disks import DISKS
from spec.properties.elections import ELECTIONS
from spec.properties.logs import LOGS
from spec.properties.membership import MEMBERSHIP
from spec.properties.pre_vote import PRE_VOTE
from spec.properties.progress import PROGRESS
from spec.properties.reachability import WITNESSES
from spec.properties.reads import READS
from spec.properties.snapshots import SNAPSHOTS
from spec.properties.transfer import TRANSFER

__all__ = ["PROPERTIES", "WITNESSES"]

PROPERTIES = [
    *FIGURE_3,
    *COMMITMENT,
    *MEMBERSHIP,
    *DISKS,
    *READS,
    *CLIENTS,
    *SNAPSHOTS,
    *ELECTIONS,
    *LOGS,
    *CHECK_QUORUM,
    *PRE_VOTE,
    *TRANSFER,
    *PROGRESS,
]
