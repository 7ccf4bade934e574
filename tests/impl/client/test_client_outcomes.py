"""The outcome that the client reports matches what the nodes saw, for any sequence of faults.

Time and the network are simulated, so thousands of histories take seconds.
"""

import asyncio
from collections.abc import Awaitable, Callable
from itertools import count, product
from selectors import SelectSelector
from typing import Any

import pytest

from impl.client import Client, OutcomeUnknown, Transaction, Unavailable
from impl.client import connection as client_side
from impl.store.redis.command_actions import Admin
from tests.support.redis_commands import Connection, Server
from tests.support.small_limits import shrink_store_limits

FAULTS = {
    "is down": b"",
    "gets it and dies": b"",
    "gets it and hangs": b"",
    "does it and dies": b"",
    "does it and replies UNKNOWN": b"-UNKNOWN the connection to the leader broke\r\n",
    "refuses": b"-TRYAGAIN NOLEADER no quorum\r\n",
    "has ended all sessions": b"",
}
"""The faults that a write can hit at a node, each with the node's last reply."""


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """An event loop that jumps to the next timer instead of sleeping."""

    def __init__(self) -> None:
        selector = SelectSelector()
        select, self._passed = selector.select, 0.0

        def at_once(timeout: float | None = None) -> Any:
            assert timeout is not None, "the loop would block forever"
            self._passed += timeout
            return select(0)

        selector.select = at_once  # type: ignore[method-assign]
        super().__init__(selector)

    def time(self) -> float:
        """Return the virtual seconds since the loop was created."""
        return self._passed


class Nodes:
    """Fake nodes that share one state; each write hits the next fault."""

    def __init__(self, faults: list[str], then: str) -> None:
        self.server = Server()
        self.faults = faults
        self.then = then
        self.late: list[Callable[[], object]] = []
        """Writes that arrived but got no reply: each may still be applied."""
        self.messages = count()
        self.is_in_doubt = False
        """Whether the client has sent a write that was not rejected."""

    async def open(self, address: str, tls: object = None) -> client_side.Connection:
        """Replace ``impl.client.connection.Connection.open``."""
        if (self.faults or [self.then])[0] == "is down":
            del self.faults[:1]
            raise ConnectionRefusedError("connection refused")
        made = client_side.Connection()
        made.address = address
        made.connection_made(FakeTransport(self, made))  # type: ignore[arg-type]
        return made

    def count(self) -> object:
        """Apply the delayed writes, and return the value of the counter."""
        for execute in self.late:
            execute()
        return self.server.connect().call(b"GET", b"n")


class FakeTransport:
    """An in-memory transport from the client to a fake node."""

    def __init__(self, nodes: Nodes, client: client_side.Connection) -> None:
        self._nodes = nodes
        self._client = client
        self._node = Connection(nodes.server)

    def abort(self) -> None:
        """Notify the client asynchronously, as a socket does."""
        asyncio.get_running_loop().call_soon(self._client.connection_lost, None)

    def write(self, data: bytes) -> None:
        """Execute the commands and schedule their replies."""
        nodes = self._nodes
        assert next(nodes.messages) < 1000, "the client retries forever"
        *before, last = self._node.session.feed(data)
        reply = b"".join(map(nodes.server.execute, before))
        fault = "none"
        if b"CALL" in data:
            fault = nodes.faults.pop(0) if nodes.faults else nodes.then
            nodes.is_in_doubt |= fault not in ("refuses", "has ended all sessions")
        if fault == "has ended all sessions":
            nodes.server.store.sessions._sessions.clear()
            fault = "none"
        if fault.startswith("gets it"):
            nodes.late.append(lambda: nodes.server.execute(last))
        elif fault == "none" or fault.startswith("does it"):
            done = b"$-1\r\n" if isinstance(last, Admin) else nodes.server.execute(last)
            reply += done if fault == "none" else b""
        if fault == "is down" or fault.endswith("dies"):
            self.abort()
        elif not fault.endswith("hangs"):
            reply += FAULTS.get(fault, b"")
            asyncio.get_running_loop().call_soon(self._client.data_received, reply)


async def increment(client: Client) -> object:
    return await client.increment("n")


async def increment_in_a_transaction(client: Client) -> object:
    async def change(transaction: Transaction) -> Transaction:
        transaction.write("INCR", "n")
        return transaction

    return (await client.transact(change)).results[0]


@pytest.mark.parametrize(("write", "in_a_row"), [(increment, 3), (increment_in_a_transaction, 2)])
def test_reported_outcomes_match_what_the_nodes_applied(
    monkeypatch: pytest.MonkeyPatch, write: Callable[[Client], Awaitable[object]], in_a_row: int
) -> None:
    shrink_store_limits(monkeypatch)
    outcomes: set[str] = set()

    async def scenario(nodes: Nodes) -> None:
        async with Client(["a:1", "b:1"], timeout_s=3, attempt_s=0.5) as client:
            faults, nodes.faults, then, nodes.then = nodes.faults, [], nodes.then, "none"
            await client.set("begun", 1)
            nodes.faults, nodes.then = faults, then
            try:
                result, outcome = await write(client), "done"
            except (OutcomeUnknown, Unavailable) as error:
                result, outcome = None, type(error).__name__
        outcomes.add(outcome)
        possible = {
            "done": [b"1"],
            "Unavailable": [None],
            "OutcomeUnknown": [None, b"1"] if nodes.is_in_doubt else [],
        }
        assert nodes.count() in possible[outcome], outcome
        assert result in (None, 1)

    histories = [h for n in range(in_a_row + 1) for h in product(FAULTS, repeat=n)]
    for history, then in product(histories, ["none", "is down"]):
        nodes = Nodes(list(history), then)
        monkeypatch.setattr(client_side.Connection, "open", nodes.open)
        loop = VirtualTimeLoop()
        try:
            loop.run_until_complete(scenario(nodes))
        except AssertionError as error:
            raise AssertionError(f"{error}, after {history}, then {then}") from error
        finally:
            loop.close()
    assert outcomes == {"done", "Unavailable", "OutcomeUnknown"}


@pytest.mark.parametrize("cause", ["NOLEADER", "SHUTDOWN", "BUSY", "OFALATERVERSION"])
def test_a_write_is_retried_after_tryagain_whatever_its_cause(monkeypatch, cause) -> None:
    async def scenario() -> object:
        async with Client(["a:1", "b:1"]) as client:
            await client.set("begun", 1)
            nodes.faults = ["does it and dies", "refuses"]
            return await increment(client)

    nodes = Nodes([], "none")
    monkeypatch.setitem(FAULTS, "refuses", f"-TRYAGAIN {cause} for a reason\r\n".encode())
    monkeypatch.setattr(client_side.Connection, "open", nodes.open)
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        assert (runner.run(scenario()), nodes.count(), nodes.faults) == (1, b"1", [])
