"""The weakness of an example: one short fault, which interrupts its rare operations repeatedly.

An interrupted operation may leave state behind in its process. A crash would clear that, so these
faults all keep the memory of a process. ``second_use`` then makes such state show.
"""

from random import Random

from impl.testing.faults.catalog import Nemesis
from impl.testing.faults.points import Point
from impl.testing.simulator.nodes import Node

LASTS_S = {"full_disk": 0.01, "reset_connections": 0, "transfer": 0, "isolate": 0.8}
"""The faults that can be a weakness, and how long each lasts."""


def victim_at(point: Point, weakness: str, nemesis: Nemesis, random: Random) -> Node | None:
    """Draw whether a weakness strikes at a point, and return the node that gets the fault.

    It prefers the first points of each kind. A leader is deposed only while nothing else fails.
    """
    if not point.is_chosen(random, power=2):
        return None
    if weakness not in ("isolate", "transfer"):
        return point.node
    leader, *others = nemesis.cluster.by_role()
    if nemesis.busy or not leader.leads:
        return None
    victim: Node = random.choice(others) if weakness == "transfer" and others else leader
    return victim
