"""A small, durable Raft server, for reading: ``python -m impl.small ID DIRECTORY PORT...``.

It has no snapshots, no membership changes and no authentication, and listens on loopback only.
It keeps a dictionary:

    curl -L -X PUT -d hello 127.0.0.1:8001/keys/greeting
    curl -L 127.0.0.1:8001/keys/greeting

No rule of Raft is in this file. ``Node.handle`` passes each event to ``spec.raft.step``, and then
persists, sends and applies, in that order. ``Service`` turns HTTP requests and timers into events.
"""

import argparse
import asyncio
import random
import sqlite3
import sys
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from io import BytesIO
from pathlib import Path
from urllib.parse import quote

from aiohttp import ClientError, ClientSession, ClientTimeout, web

from impl.codec import Malformed, decode_entry, decode_message, encode_entry, encode_message
from spec import events
from spec.extensions.check_quorum import hears_leader
from spec.log import last_index
from spec.messages import InstallSnapshot, Message
from spec.raft import SERVER, recover, step
from spec.state import Command, Configuration, Leader, Log, Server, ServerId, Term

HOST = "127.0.0.1"
ELECTION_TIMEOUT_S = 0.5, 1.0
HEARTBEAT_S = ELECTION_TIMEOUT_S[0] / 4
REQUEST_S = 3.0
COMMAND_BYTES = 64 << 10
BATCH_ENTRIES = 32
"""With ``COMMAND_BYTES``, this bounds a message, however far a follower is behind."""
QUEUED_MESSAGES = 64

Reply = Callable[[bytes | None], None]


class Storage:
    """The persistent state of Figure 2, in SQLite."""

    def __init__(self, file: Path | str) -> None:
        self.db = sqlite3.connect(file, timeout=0)
        self.db.executescript("""
            PRAGMA locking_mode = EXCLUSIVE;  -- a second process cannot use the file
            PRAGMA journal_mode = WAL;
            PRAGMA synchronous = FULL;        -- a commit waits for the disk
            CREATE TABLE IF NOT EXISTS state AS SELECT 0 AS term, NULL AS vote;
            CREATE TABLE IF NOT EXISTS log (position INTEGER PRIMARY KEY, entry BLOB);
            CREATE TABLE IF NOT EXISTS cluster AS SELECT NULL AS ports;
        """)

    def check_ports(self, ports: str) -> None:
        """Exit unless these are the first start's ports: a majority of others could lose writes."""
        self.db.execute("UPDATE cluster SET ports = ? WHERE ports IS NULL", (ports,))
        self.db.commit()
        if (first := self.db.execute("SELECT ports FROM cluster").fetchone()[0]) != ports:
            sys.exit(f"this server's file belongs to the ports {first}: give those, in this order")

    def load(self, me: ServerId, members: Iterable[ServerId]) -> Server:
        """Return the server as it starts, for the first time or after a crash."""
        term, vote = self.db.execute("SELECT term, vote FROM state").fetchone()
        rows = self.db.execute("SELECT entry FROM log ORDER BY position")
        return recover(
            server_id=me,
            configuration=Configuration(old=frozenset(members)),
            current_term=term,
            voted_for=vote,
            log=Log(entries=tuple(decode_entry(entry) for (entry,) in rows)),
        )

    def persist(self, effects: events.Effects) -> None:
        """Make the writes of one step durable, in one transaction."""
        with self.db:
            for effect in effects:
                match effect:
                    case events.PersistTermAndVote(current_term=term, voted_for=vote):
                        self.db.execute("UPDATE state SET term = ?, vote = ?", (term, vote))
                    case events.PersistEntries(first_index=first, entries=entries):
                        self.db.execute("DELETE FROM log WHERE position >= ?", (first,))
                        rows = enumerate(map(encode_entry, entries), start=first)
                        self.db.executemany("INSERT INTO log VALUES (?, ?)", rows)


class Node:
    """Drives the rules, with the options for which they are proved. It has no clock or socket."""

    def __init__(
        self,
        server: Server,
        storage: Storage,
        send: Callable[[ServerId, Message], None],
        reset_timer: Callable[[], None],
    ) -> None:
        self.server, self.storage, self.send, self.reset_timer = server, storage, send, reset_timer
        self.leader_id: ServerId | None = None
        self.values: dict[bytes, bytes] = {}
        self.last_applied = 0
        self.waiting: dict[int, tuple[Term, Reply]] = {}
        """The clients that wait for an entry, by its index."""

    def handle(self, event: events.Event, reply: Reply = lambda _: None) -> None:
        """Handle an event. For a client's request, call ``reply`` if its entry is ever applied."""
        self.take_step(event, reply)
        if self.server.durable_index < (end := last_index(self.server.log)):
            self.take_step(
                events.DurableUpTo(index=end, term=self.server.log.entries[-1].term), reply
            )
        if isinstance(self.server.role, Leader):
            for peer, first in self.server.role.next_index.items():
                # A response asks only for its sender's next batch, so each follower sets its pace.
                is_due = not isinstance(event, events.Receive) or event.source == peer
                if is_due and first <= end:
                    batch = events.Replicate(to=peer, first_index=first, count=BATCH_ENTRIES)
                    self.take_step(batch, reply)
        self.apply_committed()

    def take_step(self, event: events.Event, reply: Reply) -> None:
        """Take one step of the rules. Nothing is sent before its writes are durable."""
        self.server, effects = step(SERVER, self.server, event)
        try:
            self.storage.persist(effects)
        except sqlite3.Error as error:  # only a restart can find out what the disk has kept
            sys.exit(f"cannot write to the disk: {error}")
        for effect in effects:
            match effect:
                case events.Send(to=to, message=message):
                    self.send(to, message)
                case events.ResetElectionTimer():
                    self.reset_timer()
                case events.HeardFromLeader(leader_id=leader_id):
                    self.leader_id = leader_id
                case events.ClientRequestAccepted(term=term, first_index=index):
                    self.waiting[index] = term, reply

    def apply_committed(self) -> None:
        """Apply the committed entries in order, and answer their clients."""
        while self.last_applied < self.server.commit_index:
            entry = self.server.log.entries[self.last_applied]
            self.last_applied += 1
            term, reply = self.waiting.pop(self.last_applied, (None, None))
            if isinstance(entry.payload, Command):  # a leader's first entry is blank
                result = self.execute(entry.payload.data)
                if reply and term == entry.term:  # otherwise another leader has used the index
                    reply(result)

    def execute(self, command: bytes) -> bytes | None:
        """Run ``key=value`` or ``key``. Reads go through the log too, so that none is stale."""
        key, is_write, value = command.partition(b"=")
        if is_write:
            self.values[key] = value
        return self.values.get(key)


class Service:
    """Connects a node to its peers, its clients and its timers."""

    def __init__(self, me: ServerId, storage: Storage, ports: list[int]) -> None:
        self.me, self.ports = me, ports
        self.urls = {ServerId(i): f"http://{HOST}:{port}" for i, port in enumerate(ports, start=1)}
        self.outboxes = {i: asyncio.Queue[Message](QUEUED_MESSAGES) for i in self.urls if i != me}
        self.timer: asyncio.TimerHandle | None = None
        self.node = Node(storage.load(me, self.urls), storage, self.send, self.reset_timer)

    async def run(self) -> None:
        """Serve for ever."""
        app = web.Application(client_max_size=2 * BATCH_ENTRIES * COMMAND_BYTES)
        app.router.add_post("/raft/{source}", self.on_peer)
        app.router.add_get("/keys/{key:.+}", self.on_client)
        app.router.add_put("/keys/{key:.+}", self.on_client)
        runner = web.AppRunner(app)
        await runner.setup()
        await web.TCPSite(runner, HOST, self.ports[self.me - 1]).start()
        self.node.storage.check_ports(" ".join(map(str, self.ports)))
        self.node.handle(events.Restart())
        print(f"server {self.me} listens at {self.urls[self.me]}", file=sys.stderr)
        await asyncio.gather(self.tick(), *map(self.deliver_to, self.outboxes))

    async def tick(self) -> None:
        """Fire the periodic timers."""
        while True:
            await asyncio.sleep(HEARTBEAT_S)
            self.node.handle(events.HeartbeatTimeout())
            self.node.handle(events.RetryTimeout())

    def reset_timer(self) -> None:
        """Begin an election timeout of random length (§5.2)."""
        if self.timer:
            self.timer.cancel()
        loop, timeout_s = asyncio.get_running_loop(), random.uniform(*ELECTION_TIMEOUT_S)
        self.timer = loop.call_later(timeout_s, self.node.handle, events.ElectionTimeout())

    def send(self, to: ServerId, message: Message) -> None:
        """Queue a message, or drop it: Raft sends again whatever is still needed."""
        if to in self.outboxes and not self.outboxes[to].full():
            self.outboxes[to].put_nowait(message)

    async def deliver_to(self, peer: ServerId) -> None:
        """Post the messages for one peer. Its responses arrive as requests of its own."""
        async with ClientSession(self.urls[peer], timeout=ClientTimeout(REQUEST_S)) as http:
            while True:
                body = BytesIO(encode_message(await self.outboxes[peer].get()))
                with suppress(ClientError, TimeoutError):
                    (await http.post(f"/raft/{self.me}", data=body)).release()

    async def on_peer(self, request: web.Request) -> web.Response:
        """Pass a message to the node. The rules assert that a correct server could have sent it."""
        try:
            source = ServerId(int(request.match_info["source"]))
            message = decode_message(await request.read())
            if source not in self.outboxes or isinstance(message, InstallSnapshot):
                raise Malformed("no peer of this server sends that")
            self.node.handle(events.Receive(source=source, message=message))
        except (ValueError, Malformed, AssertionError) as error:
            return web.Response(status=400, text=f"malformed message: {error}\n")
        return web.Response()

    async def on_client(self, request: web.Request) -> web.Response:
        """Append a command to the log, and respond when it is applied."""
        command = quote(request.match_info["key"], errors="surrogateescape").encode()
        if request.method == "PUT":
            command += b"=" + await request.read()
        if len(command) > COMMAND_BYTES:
            return web.Response(status=413, text=f"the limit is {COMMAND_BYTES} bytes\n")
        if not isinstance(self.node.server.role, Leader):
            if hears_leader(self.node.server) and self.node.leader_id in self.urls:
                raise web.HTTPTemporaryRedirect(self.urls[self.node.leader_id] + request.raw_path)
            return web.Response(status=503, text="there is no leader: try again\n")
        result = asyncio.Future[bytes | None]()
        self.node.handle(events.ClientRequest(commands=(Command(data=command),)), result.set_result)
        await asyncio.wait([result], timeout=REQUEST_S)
        if not result.done():
            return web.Response(status=504, text="the request may or may not take effect\n")
        if result.result() is None:
            return web.Response(status=404, text="there is no such key\n")
        return web.Response(body=result.result())


def main() -> None:
    """Run one server until Ctrl-C."""
    parser = argparse.ArgumentParser("python -m impl.small", description="Run a small Raft server.")
    parser.add_argument("id", type=int, help="which of the ports is its own, counted from 1")
    parser.add_argument("directory", type=Path, help="where it keeps the file ID.db")
    parser.add_argument("ports", type=int, nargs="+", help="of all servers, always in one order")
    given = parser.parse_args()
    if len({port for port in given.ports if 0 < port < 1 << 16}) < len(given.ports):
        parser.error("the ports must be distinct, and between 1 and 65535")
    if not 1 <= given.id <= len(given.ports):
        parser.error(f"the id must be between 1 and {len(given.ports)}")
    try:
        given.directory.mkdir(parents=True, exist_ok=True)
        storage = Storage(given.directory / f"{given.id}.db")
        with closing(storage.db), suppress(KeyboardInterrupt):
            asyncio.run(Service(given.id, storage, given.ports).run())
    except (OSError, sqlite3.Error, Malformed) as error:
        sys.exit(f"server {given.id} cannot run in {given.directory}: {error}")


if __name__ == "__main__":
    main()
