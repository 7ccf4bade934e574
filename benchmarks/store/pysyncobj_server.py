"""``python -m benchmarks.store.pysyncobj_server``: a PySyncObj dictionary that speaks RESP.

PySyncObj is a library without a client protocol. To give it the same load as the other servers,
this module serves SET and GET on PySyncObj's own thread and poller. It uses the fastest mode:
``autoTick`` off, a tick as soon as data arrives, and ``appendEntriesUseBatch`` off (by default a
command waits for the next tenth of a second). PySyncObj has no linearizable read, so GET goes
through its log.
"""

import argparse
import socket
from contextlib import suppress
from functools import partial
from typing import Any

import hiredis
from pysyncobj import SyncObj, SyncObjConf, replicated
from pysyncobj.poller import POLL_EVENT_TYPE

READ = POLL_EVENT_TYPE.READ | POLL_EVENT_TYPE.ERROR


class Dictionary(SyncObj):  # type: ignore[misc]
    """The replicated dictionary."""

    def __init__(self, own: str, others: list[str], conf: SyncObjConf) -> None:
        super().__init__(own, others, conf)
        self.values: dict[bytes, bytes] = {}

    @replicated  # type: ignore[untyped-decorator]
    def put(self, key: bytes, value: bytes) -> None:
        """Execute SET."""
        self.values[key] = value

    @replicated  # type: ignore[untyped-decorator]
    def read(self, key: bytes) -> bytes | None:
        """Execute GET."""
        return self.values.get(key)


class Front:
    """Serves the clients of one node."""

    def __init__(self, dictionary: Dictionary, port: int) -> None:
        self.dictionary = dictionary
        self.poller: Any = dictionary._poller
        self.listener = socket.create_server(("127.0.0.1", port), backlog=512)
        self.listener.setblocking(False)
        self.poller.subscribe(self.listener.fileno(), self.accept, READ)

    def accept(self, descriptor: int, event: int) -> None:
        """Accept a client."""
        client, _ = self.listener.accept()
        client.setblocking(False)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        receive = partial(self.receive, client, hiredis.Reader())
        self.poller.subscribe(client.fileno(), receive, READ)

    def receive(
        self, client: socket.socket, reader: hiredis.Reader, descriptor: int, event: int
    ) -> None:
        """Read a client's commands, and submit them."""
        try:
            data = client.recv(1 << 16)
        except OSError:
            data = b""
        if not data:
            self.poller.unsubscribe(descriptor)
            client.close()
            return
        reader.feed(data)
        while (words := reader.gets()) is not False:
            if words[0] == b"LEADER":
                leader = str(self.dictionary._getLeader() or "")
                client.send(b"+%b\r\n" % leader.encode())
            elif words[0] == b"GET":
                self.dictionary.read(words[1], callback=partial(self.reply, client))
            else:
                self.dictionary.put(words[1], words[2], callback=partial(self.reply, client))

    @staticmethod
    def reply(client: socket.socket, result: bytes | None, error: int) -> None:
        """Send a command's result or error to the client."""
        if error:
            text = b"-ERR %d\r\n" % error
        elif result is None:
            text = b"+OK\r\n"
        else:
            text = b"$%d\r\n%b\r\n" % (len(result), result)
        with suppress(OSError):  # the client may have gone
            client.send(text)


def main() -> None:
    """Run one node."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.store.pysyncobj_server")
    parser.add_argument("port", type=int)
    parser.add_argument("own")
    parser.add_argument("others", nargs="+")
    parser.add_argument("--journal")
    options = parser.parse_args()
    conf = SyncObjConf(autoTick=False, appendEntriesUseBatch=False, journalFile=options.journal)
    dictionary = Dictionary(options.own, options.others, conf)
    Front(dictionary, options.port)
    while True:
        dictionary.doTick(0.01)


if __name__ == "__main__":
    main()
