"""Connects a client's TCP transport to OpenSSL, one TLS record at a time.

The event loop's own TLS passes whole messages through buffers that never shrink, so every idle
connection would keep as much memory as its largest command and reply. Here, unsent bytes wait in
the TCP transport, which frees them and applies backpressure.
"""

import asyncio
import ssl
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, cast

RECORD_BYTES = 16 << 10


class TlsLayer(asyncio.Protocol, asyncio.Transport):
    """The protocol of a TCP transport and, after the handshake, the transport of another one."""

    def __init__(
        self, context: ssl.SSLContext, accept: Callable[[], asyncio.Protocol], timeout_s: float
    ) -> None:
        self._context = context
        self._accept = accept
        self._timeout_s = timeout_s
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._is_established = False
        self._protocol = asyncio.Protocol()
        """Ignores all events, until the handshake is complete."""
        self._transport: asyncio.Transport
        self._handshake_timer: asyncio.TimerHandle

    # --- Called by the TCP transport ------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's is no subclass
        self._handshake_timer = asyncio.get_running_loop().call_later(self._timeout_s, self.abort)

    def data_received(self, data: bytes) -> None:
        """Decrypt input. Close the connection after the client's close_notify or a TLS error."""
        plain: list[bytes] = []
        has_ended = False
        try:
            for piece in _pieces(data):
                self._incoming.write(piece)
                self._decrypt_into(plain)
        except ssl.SSLError:
            has_ended = True
        self._send_pending()
        if plain and not self.is_closing():
            self._protocol.data_received(b"".join(plain))
        if has_ended:
            self.eof_received()

    def _decrypt_into(self, plain: list[bytes]) -> None:
        with suppress(ssl.SSLWantReadError):
            if not self._is_established:
                self._tls.do_handshake()
                self._handshake_timer.cancel()
                self._is_established, self._protocol = True, self._accept()
                self._protocol.connection_made(self)
            while self._incoming.pending or self._tls.pending():
                if not (record := self._tls.read(RECORD_BYTES)):
                    raise ssl.SSLZeroReturnError
                plain.append(record)

    def _send_pending(self) -> None:
        """Send OpenSSL's own messages: those of the handshake, and alerts."""
        if self._outgoing.pending and not self.is_closing():
            self._transport.write(self._outgoing.read())

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    def eof_received(self) -> None:
        self._protocol.eof_received()
        self.close()

    def connection_lost(self, error: Exception | None) -> None:
        self._handshake_timer.cancel()
        protocol, self._protocol = self._protocol, asyncio.Protocol()  # ends the reference cycle
        protocol.connection_lost(error)

    # --- Called by the protocol -----------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send data."""
        if self.is_closing():
            return
        records = []
        try:
            for piece in _pieces(data):
                self._tls.write(piece)
                records.append(self._outgoing.read())
        except ssl.SSLError:
            self.abort()
        else:
            self._transport.write(b"".join(records))

    def close(self) -> None:
        """Send close_notify after the buffered data, without waiting for the client's."""
        with suppress(ssl.SSLError):
            self._tls.unwrap()
        self._send_pending()
        self._transport.close()

    def abort(self) -> None:
        self._transport.abort()

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def pause_reading(self) -> None:
        self._transport.pause_reading()

    def resume_reading(self) -> None:
        self._transport.resume_reading()

    def get_write_buffer_size(self) -> int:
        return self._transport.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "sslcontext":
            return self._context
        return self._transport.get_extra_info(name, default)


def _pieces(data: bytes | bytearray | memoryview) -> Iterator[memoryview]:
    view = memoryview(data)
    for start in range(0, len(view), RECORD_BYTES):
        yield view[start : start + RECORD_BYTES]
