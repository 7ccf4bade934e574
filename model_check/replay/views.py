"""Servers with short logs, so that claims about logs read only what is new.

What two servers both know to be committed has been compared, and no later step changes it: a claim
says so. It is seen as covered by a snapshot. For a server alone that is all that it knows to be
committed.
"""

from __future__ import annotations

from collections.abc import Mapping

from spec.log import base_index, compact, term_at
from spec.records import replace
from spec.snapshot import snapshot_up_to
from spec.state import Index, Log, Server, ServerId, Snapshot

STRIDE = 16
"""Entries that are read again and again before they are covered."""


class Views:
    """The servers of a cluster, each as it is seen beside another one, or alone."""

    def __init__(self, servers: Mapping[ServerId, Server]) -> None:
        """``servers`` may change; the caller says so where it matters."""
        self._servers = servers
        self._floors: dict[tuple[ServerId, ServerId], tuple[Snapshot, Index]] = {}
        """What takes the place of the first entries of a server, beside another one; and which
        entry had its configuration then.
        """
        self._seen: dict[tuple[ServerId, ServerId], tuple[Server, Server]] = {}
        self._logs: dict[tuple[ServerId, ServerId], tuple[Log, Log]] = {}

    def of(self, one: ServerId, beside: ServerId) -> Server:
        """A server as it is seen beside another one; the same twice: alone."""
        place, server = (one, beside), self._servers[one]
        if place not in self._floors:
            return server
        floor, configuration_index = self._floors[place]
        upto = floor.last_included_index
        if upto <= max(base_index(server.log), base_index(self._servers[beside].log)):
            return server  # a log is compared only from the last entry of a real snapshot on
        seen = self._seen.get(place)
        if seen is None or seen[0] is not server:
            since = server.configuration_index
            is_same = since > upto or since == configuration_index
            if not is_same or term_at(server.log, upto) != floor.last_included_term:
                return server  # what it knew to be committed has changed
            log = self._logs.get(place)
            if log is None or log[0] is not server.log:
                log = self._logs[place] = server.log, compact(server.log, floor)
            view = replace(server, log=log[1], configuration_index=Index(max(since, upto)))
            seen = self._seen[place] = server, view
        return seen[1]

    def raise_floors(self, one: ServerId) -> None:
        """The present state was judged, and this server has committed more."""
        for other, server in self._servers.items():
            upto = min(self._servers[one].commit_index, server.commit_index)
            floor = self._floors.get((one, other))
            if upto >= STRIDE + (floor[0].last_included_index if floor else 0):
                for place in ((one, other), (other, one)):
                    self._cover(place, upto)

    def _cover(self, place: tuple[ServerId, ServerId], upto: Index) -> None:
        server = self._servers[place[0]]
        self._drop(place)
        if upto > base_index(server.log):
            self._floors[place] = snapshot_up_to(server, upto, b""), server.configuration_index

    def forget(self, one: ServerId) -> None:
        """A server has crashed, and knows no longer what is committed."""
        for other in self._servers:
            for place in ((one, other), (other, one)):
                self._drop(place)

    def _drop(self, place: tuple[ServerId, ServerId]) -> None:
        for known in (self._floors, self._seen, self._logs):
            known.pop(place, None)
