"""The simulator's transports and servers are no more forgiving than those of asyncio and uvloop.

Each case runs on all three loops. Where the real ones differ, the simulator acts as the stricter.
"""

import asyncio
import socket
import ssl
import struct
from contextlib import suppress
from dataclasses import dataclass
from unittest.mock import Mock

import pytest
import uvloop

from impl.testing import simulate
from impl.testing.simulator.certificates import issue
from impl.testing.simulator.listener import Listener
from impl.testing.simulator.network import LATENCY_S, Endpoint
from impl.testing.simulator.virtual_time_loop import Machine
from tests.support.processes import free_port

pytestmark = pytest.mark.slow

REAL_LOOPS = {"asyncio": asyncio.new_event_loop, "uvloop": uvloop.new_event_loop}
MUCH = bytes(16 << 20)
"""More than the kernel buffers for a connection."""
SETTLE_S = 0.05


class Recorder(asyncio.Protocol):
    """Notes its callbacks."""

    def __init__(self, *, stays_open=False):
        self.events, self.received, self.stays_open = [], 0, stays_open

    def connection_made(self, transport):
        self.transport = transport
        self.events.append("made")

    def data_received(self, data):
        self.received += len(data)
        if data == b"raise":
            raise ZeroDivisionError

    def eof_received(self):
        self.events.append("eof")
        return self.stays_open

    def pause_writing(self):
        self.events.append("pause")

    def resume_writing(self):
        self.events.append("resume")

    def connection_lost(self, error):
        self.events.append("lost" if error is None else "reset")


async def until(condition):
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.002)


@dataclass
class Pair:
    """A server with one connection. ``near`` is the server's end."""

    contexts: tuple

    async def listen(self, *, stays_open=False, start_serving=True):
        self.near, self.far, self.port = Recorder(stays_open=stays_open), Recorder(), free_port()
        self.loop, self.is_accepted = asyncio.get_running_loop(), False
        self.server = await self.loop.create_server(
            self.accept, "127.0.0.1", self.port, ssl=self.contexts[0], start_serving=start_serving
        )

    def accept(self):
        self.is_accepted = True
        return self.near

    async def connect(self):
        name = {"server_hostname": ""} if self.contexts[1] else {}
        await self.loop.create_connection(
            lambda: self.far, "127.0.0.1", self.port, ssl=self.contexts[1], **name
        )

    async def open(self, **options):
        await self.listen(**options)
        await self.connect()
        await until(lambda: self.near.events)

    async def fill(self):
        """Write to a peer that does not read, until the writer is paused."""
        self.far.transport.pause_reading()
        while "pause" not in self.near.events:
            self.near.transport.write(MUCH)
            await asyncio.sleep(0)

    def reset(self):
        """End the far end as a kernel does whose process has left data unread."""
        if isinstance(self.far.transport, Endpoint):
            self.far.transport.reset_connection()
        else:
            linger = socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
            self.far.transport.get_extra_info("socket").setsockopt(*linger)
            self.far.transport.abort()

    async def ended(self):
        await until(lambda: self.near.events[-1] in ("lost", "reset"))
        await asyncio.sleep(0.005)

    async def end(self):
        self.server.close()
        for end in self.near, self.far:
            with suppress(AttributeError):  # it was never connected
                end.transport.abort()
        await asyncio.sleep(0.005)


@pytest.fixture(scope="module", params=["plain", "TLS"])
def contexts(request, tmp_path_factory):
    if request.param == "plain":
        return None, None
    files = issue(tmp_path_factory.mktemp("tls"), "ca", "cluster", 1)
    both = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    both[1].check_hostname = False
    for context in both:
        context.load_cert_chain(files.cert, files.key)
        context.load_verify_locations(files.cacert)
        context.verify_mode = ssl.CERT_REQUIRED
    return both


def on_each_loop(case, contexts):
    """Return the simulator's result, and those of the real loops."""

    async def run():
        pair = Pair(contexts)
        asyncio.get_running_loop().set_exception_handler(lambda *_: None)
        try:
            return await case(pair)
        finally:
            await pair.end()

    async def on_a_machine():
        loop = asyncio.get_running_loop()
        machine = Machine("n1", loop, Mock(is_full=False))
        result = await asyncio.create_task(run(), context=machine.context())
        loop.errors[:] = [error for error in loop.errors if "ZeroDivisionError" not in error]
        return result

    real = []
    for factory in REAL_LOOPS.values():
        with asyncio.Runner(loop_factory=factory) as runner:
            real.append(runner.run(run()))
    with simulate(0) as simulation:
        return simulation.run(on_a_machine()), real


# --- Each method in each state --------------------------------------------------------------------


async def reading_is_paused(pair):
    pair.near.transport.pause_reading()


async def closing(pair):
    await pair.fill()
    pair.near.transport.close()


async def aborted(pair):
    pair.near.transport.abort()


async def closed(pair):
    pair.near.transport.close()
    await pair.ended()


async def closed_by_the_peer(pair):
    pair.far.transport.close()
    await pair.ended()


async def reset_by_the_peer(pair):
    pair.reset()
    await pair.ended()


async def closed_twice(pair):
    await reset_by_the_peer(pair)
    pair.near.transport.close()
    pair.near.transport.close()


STATES = {
    "open": lambda pair: asyncio.sleep(0),
    "writing is paused": Pair.fill,
    **{
        state.__name__.replace("_", " "): state
        for state in (reading_is_paused, closing, aborted, closed, closed_by_the_peer)
    },
    "reset by the peer": reset_by_the_peer,
    "closed twice": closed_twice,
}
CALLS = {
    "is_closing": lambda t: t.is_closing(),
    "get_write_buffer_size": lambda t: t.get_write_buffer_size() >= 0,
    "peername": lambda t: t.get_extra_info("peername") is not None,
    "sockname": lambda t: t.get_extra_info("sockname") is not None,
    "peercert": lambda t: t.get_extra_info("peercert") is not None,
    "sslcontext": lambda t: t.get_extra_info("sslcontext") is not None,
    "socket": lambda t: t.get_extra_info("socket") is not None,
    "setsockopt": lambda t: t.get_extra_info("socket").setsockopt(
        socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1
    ),
    "write": lambda t: t.write(b"x"),
    "write nothing": lambda t: t.write(b""),
    "pause_reading": lambda t: t.pause_reading(),
    "resume_reading": lambda t: t.resume_reading(),
    "abort": lambda t: t.abort(),
    "close": lambda t: t.close(),
}
RAISES = "raises"


def result_of(call, transport):
    try:
        return call(transport)
    except Exception:
        return RAISES


def is_as_strict(name, simulated, real):
    """Return whether code that copes with the simulator's result also copes with a real one."""
    if RAISES in (simulated, real):
        return simulated == RAISES
    return bool(simulated) >= bool(real) if name == "is_closing" else bool(simulated) <= bool(real)


@pytest.mark.parametrize("state", STATES)
def test_each_method_is_as_strict_as_on_either_real_loop(state, contexts):
    async def case(pair):
        await pair.open()
        await STATES[state](pair)
        return {name: result_of(call, pair.near.transport) for name, call in CALLS.items()}

    simulated, real = on_each_loop(case, contexts)
    for name, result in simulated.items():
        assert all(is_as_strict(name, result, each[name]) for each in real), (name, result, real)
    if not simulated["is_closing"]:
        assert real == [simulated] * len(real)


# --- Callbacks ------------------------------------------------------------------------------------


async def the_peer_closes(pair):
    await pair.open()
    await closed_by_the_peer(pair)
    return pair.near.events


async def the_peer_resets(pair):
    await pair.open()
    await reset_by_the_peer(pair)
    return pair.near.events


async def a_protocol_keeps_a_half_closed_connection(pair):
    await pair.open(stays_open=True)
    pair.far.transport.close()
    await until(lambda: "eof" in pair.near.events)
    await asyncio.sleep(SETTLE_S)
    return [*pair.near.events], pair.near.transport.is_closing()


async def writes_to_a_closed_peer_end_the_connection(pair):
    await pair.open(stays_open=True)
    pair.far.transport.close()
    await until(lambda: "eof" in pair.near.events)
    async with asyncio.timeout(30):
        while not pair.near.transport.is_closing():
            pair.near.transport.write(b"x")
            await asyncio.sleep(0.005)
    await pair.ended()
    return pair.near.events


async def a_paused_reader_gets_nothing(pair):
    await pair.open()
    pair.near.transport.pause_reading()
    pair.far.transport.write(b"x")
    await asyncio.sleep(SETTLE_S)
    before = pair.near.received
    pair.near.transport.resume_reading()
    await until(lambda: pair.near.received)
    return before


async def a_paused_writer_is_resumed(pair):
    await pair.open()
    await pair.fill()
    pair.far.transport.resume_reading()
    await until(lambda: "resume" in pair.near.events)
    return [*pair.near.events]


async def a_close_waits_for_the_peer_to_read(pair):
    await pair.open()
    await closing(pair)
    await asyncio.sleep(SETTLE_S)
    before = [*pair.near.events]
    pair.far.transport.resume_reading()
    await pair.ended()
    await until(lambda: pair.far.events[-1] in ("lost", "reset"))
    return before, pair.far.received >= len(MUCH)


async def an_abort_discards_what_is_buffered(pair):
    await pair.open()
    await pair.fill()
    pair.near.transport.abort()
    await pair.ended()
    pair.far.transport.resume_reading()
    await until(lambda: pair.far.events[-1] in ("lost", "reset"))
    return pair.near.events, pair.far.received % len(MUCH) > 0 or not pair.far.received


async def an_exception_of_the_protocol_ends_the_connection(pair):
    await pair.open()
    pair.far.transport.write(b"raise")
    await pair.ended()
    return pair.near.events


CALLBACKS = [
    *(the_peer_closes, the_peer_resets, a_protocol_keeps_a_half_closed_connection),
    *(writes_to_a_closed_peer_end_the_connection, a_paused_reader_gets_nothing),
    *(a_paused_writer_is_resumed, a_close_waits_for_the_peer_to_read),
    *(an_abort_discards_what_is_buffered, an_exception_of_the_protocol_ends_the_connection),
]


@pytest.mark.parametrize("case", CALLBACKS)
def test_a_protocol_gets_the_callbacks_of_a_real_loop(case, contexts):
    simulated, real = on_each_loop(case, contexts)
    assert real == [simulated] * len(real)


# --- Servers --------------------------------------------------------------------------------------


async def is_refused(pair):
    try:
        await pair.connect()
    except ConnectionRefusedError:
        return True
    return False


def test_a_server_accepts_only_between_its_start_and_its_close(contexts):
    async def case(pair):
        await pair.listen(start_serving=False)
        refusals = [await is_refused(pair)]
        await pair.server.start_serving()
        refusals.append(await is_refused(pair))
        await until(lambda: pair.near.events)
        pair.server.close()
        pair.server.close()
        refusals.append(await is_refused(pair))
        return refusals, pair.near.transport.is_closing(), [*(pair.server.sockets or ())]

    simulated, real = on_each_loop(case, contexts)
    assert real == [simulated] * len(real) == [([True, False, True], False, [])] * len(real)


def test_a_closed_server_waits_for_its_connections(contexts):
    async def case(pair):
        await pair.open()
        pair.server.close()
        waiting = asyncio.ensure_future(pair.server.wait_closed())
        await asyncio.sleep(SETTLE_S)
        has_waited = not waiting.done()
        pair.near.transport.abort()
        await until(waiting.done)
        return has_waited

    simulated, real = on_each_loop(case, contexts)
    assert (simulated, real) == (True, [True, False])


def test_a_handshake_outlasts_its_server(contexts):
    if contexts[0] is None:
        pytest.skip("only TLS has a handshake")

    async def case(pair):
        await pair.listen()
        connecting = asyncio.ensure_future(pair.connect())
        if isinstance(pair.server, Listener):
            await asyncio.sleep(1.5 * LATENCY_S[1])
        else:
            while not pair.is_accepted:
                await asyncio.sleep(0)
        before = [*pair.near.events]
        pair.server.close()
        await connecting
        await until(lambda: pair.near.events)
        return before, [*pair.near.events]

    simulated, real = on_each_loop(case, contexts)
    assert real == [simulated] * len(real) == [([], ["made"])] * len(real)
