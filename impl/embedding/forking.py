"""Keep a forked child from holding the directory lock and the sockets of its parent's members.

Otherwise a worker of ``multiprocessing`` that outlives the member would prevent its next start, and
would hide its end from its peers.
"""

from __future__ import annotations

import os
from weakref import WeakSet

from impl.member import Member

_members: WeakSet[Member] = WeakSet()


def withhold_from_children(member: Member) -> None:
    """Have every child that is forked from now on give up the member's descriptors."""
    _members.add(member)


def _give_up_descriptors() -> None:
    """Replace each descriptor. If it were closed, its owner could later close some other file."""
    for member in list(_members):
        if (locked := member.storage.lock_descriptor) is not None:
            with open(os.devnull, "rb") as nothing:
                for descriptor in {locked, *member.peers.descriptors()} - {-1}:
                    os.dup2(nothing.fileno(), descriptor, inheritable=False)
    _members.clear()


os.register_at_fork(after_in_child=_give_up_descriptors)
