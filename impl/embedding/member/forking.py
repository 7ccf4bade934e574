"""Keep a forked child from holding the file locks and the sockets of its parent's members.

Otherwise a worker of ``multiprocessing`` that outlives the member would prevent its next start, and
would hide its end from its peers.
"""

import os
from weakref import WeakSet

from impl.consensus.member import Member
from impl.consensus.storage.files import locked_descriptors

_members: WeakSet[Member] = WeakSet()


def withhold_from_children(member: Member) -> None:
    """Have every child that is forked from now on give up the member's descriptors."""
    _members.add(member)


def _give_up_descriptors() -> None:
    """Replace each descriptor. If it were closed, its owner could later close some other file."""
    if not _members:
        return
    sockets = [descriptor for member in _members for descriptor in member.peers.descriptors()]
    with open(os.devnull, "rb") as nothing:
        for descriptor in {*locked_descriptors(), *sockets} - {-1}:
            os.dup2(nothing.fileno(), descriptor, inheritable=False)
    _members.clear()


os.register_at_fork(after_in_child=_give_up_descriptors)
