"""``impl.client``, which retries at any node until it knows the outcome of a request."""

import asyncio
from collections.abc import Sequence
from functools import partial
from random import Random
from unittest.mock import ANY

from impl.client import Client, CommandFailed, Transaction
from impl.errors import ClientError
from impl.testing.linearizability.history import History
from impl.testing.linearizability.requests import Error, Request
from impl.testing.observation.outcomes import CALL, Outcome
from impl.testing.simulator.small_limits import ExampleLimits
from impl.testing.workloads.client import REPLY_S, lose_replies


class LimitedClient(Client):
    """A client with the limits of an example."""

    def __init__(
        self, ports: Sequence[int], database: int, limits: ExampleLimits, timeout_s: float = REPLY_S
    ) -> None:
        self._max_outstanding, self._place_s = limits.outstanding_writes, limits.lock_place_s
        addresses = [f"127.0.0.1:{port}" for port in ports]
        super().__init__(addresses, timeout_s=timeout_s, database=database)


class LibraryClient:
    """All requests share one ``Client``, and so its connection and its session."""

    def __init__(self, ports: Sequence[int], history: History, database: int) -> None:
        self._ports, self._history, self.database = ports, history, database
        self._clients: dict[tuple[int, ...], Client] = {}

    @property
    def client(self) -> Client:
        """The client that knows the present members."""
        if (ports := tuple(self._ports)) not in self._clients:
            self._clients[ports] = LimitedClient(ports, self.database, self._history.limits)
        return self._clients[ports]

    async def request(self, request: Request, cancel_after_s: float | None = None) -> None:
        """Send a command, or a transaction that consists of a GET and of writes."""
        operation, client = self._history.begin(request, "impl.client"), self.client
        operation.databases = frozenset({self.database})
        reply: object
        try:
            async with asyncio.timeout(cancel_after_s) as timeout:
                if request.kind == "transaction":
                    reply = await client.transact(partial(_change, request))
                else:
                    send = client.write if request.writes else client.read
                    reply = await send(*request.commands[0])
        except TimeoutError:
            assert timeout.expired(), "impl.client raises TimeoutError for a request"
            reply = Error("UNKNOWN")
        except CommandFailed as error:
            # If one write of a transaction fails, the others take effect, and no result is shown.
            is_partial = request.kind == "transaction" and error.code == "ERR"
            reply = [ANY] * len(request.commands) if is_partial else Error(error.code, str(error))
        except ClientError as error:
            reply = Error("TRYAGAIN" if CALL.outcome(error) is Outcome.NOT_DONE else "UNKNOWN")
        self._history.end(operation, reply)

    async def lose_replies(self, random: Random) -> None:
        """Break the present connection, so that the client must retry what it has just sent."""
        await lose_replies(self.client._failover._connection, random)

    def close(self) -> None:
        """Close all connections. A later request opens a new one."""
        while self._clients:
            self._clients.popitem()[1].close()


async def use_again(client: Client) -> None:
    """Check that a client of a healthy cluster still takes a lock, writes and reads."""
    async with client.lock("used again", timeout_s=REPLY_S) as lease:
        await client.set("probe", token := b"%d" % lease.token)
        assert await client.get("probe") == token, "a client that is used again misses its write"


async def _change(request: Request, transaction: Transaction) -> list[object]:
    (_, key), *writes = request.commands
    value = await transaction.get(key)
    for words in writes:
        transaction.write(*words)
    return [value, *[ANY] * len(writes)]
