"""A simulated name server, whose answers may be stale, slow or missing."""

import asyncio
import socket
from dataclasses import dataclass
from ipaddress import IPv4Address
from itertools import count

from impl.consensus.transport.resolver import Resolver

DOMAIN = ".test"
"""Every name in this domain exists, and no other."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The response to a query; without addresses, it is a failure."""

    addresses: tuple[str, ...]
    takes_s: float = 0.001


class NameServer:
    """The IP address of each host name."""

    def __init__(self) -> None:
        self._unused = (str(IPv4Address("127.1.0.1") + number) for number in count())
        self._addresses = {"localhost": "127.0.0.1"}
        self.wrong_answers: dict[str, Answer] = {}
        """What queries for a host get in place of the truth."""

    def address_of(self, host: str) -> str:
        """Return the true address of a host, which may be an address already."""
        if host.endswith(DOMAIN) and host not in self._addresses:
            self._addresses[host] = next(self._unused)
        return self._addresses.get(host, host)

    def renumber(self, host: str) -> None:
        """Give a host name a new address."""
        if host.endswith(DOMAIN):
            self._addresses[host] = next(self._unused)

    def answer(self, host: str) -> Answer:
        """Return the response to a query now."""
        address = self.address_of(host)
        return self.wrong_answers.get(host) or Answer((address,) if address != host else ())


class SimulatedResolver(Resolver):
    """The production resolver, with a name server in place of a thread and the C library."""

    def __init__(self, names: NameServer, host: str) -> None:
        super().__init__(host)
        self._names = names

    def _start_look_up(self, loop: asyncio.AbstractEventLoop) -> None:
        self._answer = self._names.answer(self._host)
        loop.call_later(self._answer.takes_s, self._look_up, loop)

    def _ask_name_server(self) -> list[str]:
        if not self._answer.addresses:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return list(self._answer.addresses)
