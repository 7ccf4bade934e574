"""Send one server requests in any order, and check each reply and when it comes.

``linearizability.history`` compares the replies with a reference model. Each example uses only a
few commands and values (swarm testing), so that these meet often.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from math import inf
from random import Random
from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, precondition, rule

from impl.store.redis.commands.data import COMMANDS
from impl.testing.linearizability.history import History
from impl.testing.linearizability.requests import (
    ENDINGS,
    TOO_LARGE,
    TRANSACTION_ENDINGS,
    Error,
    Request,
    Status,
    Words,
    text_of,
    words_in,
)
from impl.testing.monitors.prepared_entries import PreparedEntries
from impl.testing.observation.committed_log import CommittedLog
from impl.testing.observation.timeline import Timeline
from impl.testing.one_node.machine import PROMPT_S, ROUNDING_S, SEEDS, OneNodeMachine
from impl.testing.workloads.cache import MODES, POLL_S, STALE_POLLS, CachingClient
from impl.testing.workloads.client import Client
from impl.testing.workloads.generator import DURATIONS_MS, Generator
from impl.testing.workloads.library_client import LibraryClient
from impl.testing.workloads.sessions import Session, open_session
from impl.testing.workloads.traffic import REQUESTS
from impl.testing.workloads.watcher import Watcher

FURTHER_COMMANDS = 4
"""How many commands an example uses besides SET and GET."""
SCRIPTS_S = 0, 0.001, 0.004
"""How long a script takes. Meanwhile requests arrive, and the budget of its entry runs out."""
MISSING = -2
"""The time to live of a key that does not exist."""
CONNECTIONS = st.sampled_from([0, 1])
COUNTS = st.sampled_from([1, 4, 8])
DATABASES = st.sampled_from([0, 1])
KEYS = st.sampled_from(["t1", "t2", "t3"])
PAUSES_S = st.sampled_from([0, 0.001, 0.005, 0.05])
"""The short ones let requests share a log entry, or just miss it."""
THEN = st.sampled_from([None, None, None, 0, 0.001, 0.005, 0.05])
"""A pause; or ``None`` to keep a request for one pipeline with the connection's next."""
HARMLESS = (
    *("PING", "ECHO t1", "INFO", "ROLE", "CONFIG GET *", "COMMAND COUNT", "COMMAND GETKEYS GET t1"),
    *("CLIENT ID", "CLIENT INFO", "CLIENT LIST", "CLIENT SETNAME a", "CLIENT TRACKINGINFO"),
    *("CLIENT UNPAUSE", "CLIENT KILL ID 9999", "HELLO 3", "WAIT 0 0", "OBJECT ENCODING t1"),
    *("MEMORY USAGE t2", "SCRIPT EXISTS a", "SCRIPT FLUSH", "RAFT COMPACT"),
)
"""Commands that are not about data, and must not change the reply to any other."""


def drawn(commands: Callable[[Generator], Sequence[Words]]) -> st.SearchStrategy[list[str]]:
    """Return a strategy for some of an example's commands, as the text that a failure prints."""
    generators = st.builds(CommandsMachine.generator, st.runner(), SEEDS)
    return generators.map(lambda draw: [*map(text_of, commands(draw))])


def request_of(commands: Sequence[str], *options: Any) -> Request:
    return Request(tuple(map(words_in, commands)), *options)


SOME = st.deferred(lambda: drawn(Generator.commands))
ONE = st.deferred(lambda: drawn(lambda draw: [draw.command()]))


class CommandsMachine(OneNodeMachine):
    """One server, two connections with caches, a session, ``impl.client``, and watchers."""

    _ALWAYS_ENABLED = ("pipeline",)

    @initialize(seed=SEEDS)
    def start(self, seed: int, limits: Mapping[str, float] | None = None) -> None:
        """Start the server. The seed decides which commands and values the example uses."""
        self.begin(seed, limits)
        cluster, self.node = self.new_server()
        log, random = CommittedLog(cluster, self.limits.store), Random(seed)
        self.node.script_s = random.choice(SCRIPTS_S)
        self.history = history = History(log, self.limits, Timeline(self.loop))
        history.max_lag_ms = round(1000 * ROUNDING_S)
        log.on_entry.append(self._on_entry)
        self._cluster = cluster
        self._generator = self.draw_generator(seed)
        self._watchers: dict[tuple[int, str], list[Watcher]] = {}
        self._changed_at: dict[Watcher, float] = {}
        """For each watcher that is reading, since when there has been a change for it."""
        self._checked = 0
        self._unsent: list[list[Request]] = [[], []]
        self.node.on_start.append(PreparedEntries(log, history).watch)
        self.run(cluster.start())
        self._clients = [self.run(self._connect(random.choice(MODES))) for _ in range(2)]
        self._session = Session(history, lambda *_: None)
        self._library = LibraryClient(cluster.ports, history, random.choice([0, 1]))

    def draw_generator(self, seed: int) -> Generator:
        """Choose the few commands and values of an example."""
        random = Random(f"commands {seed}")
        features = [name for name in REQUESTS if name != "large values" or random.random() < 0.3]
        return replace(
            Generator(self._cluster, self.history, features, random),
            names=["set", "get", *random.sample(sorted(COMMANDS), FURTHER_COMMANDS)],
            durations_ms=random.sample(DURATIONS_MS, 2),
            omitted_share=random.choice([0.2, 0.6, 0.9]),
        )

    async def _connect(self, mode: bytes) -> CachingClient:
        client = await CachingClient.connect(self.node, self.history)
        await client.track(mode)
        return client

    def generator(self, seed: int) -> Generator:
        """Return a source of the example's commands."""
        return replace(self._generator, random=Random(seed))

    def send(self, connection: int, pause_s: float | None, *requests: Request) -> None:
        """Send requests in one write, and go on after a pause, with or without their replies."""
        unsent = self._unsent[connection]
        unsent += requests
        if pause_s is not None and unsent:
            self.background.start(self._clients[connection].execute([*unsent]))
            unsent.clear()
            self.pass_time(pause_s)

    # --- Requests, whose replies the history checks ---------------------------------------------

    @rule(connection=CONNECTIONS, commands=ONE | SOME, pause_s=THEN)
    def pipeline(self, connection: int, commands: Sequence[str], pause_s: float | None) -> None:
        """Send single commands."""
        self.send(connection, pause_s, *(request_of([command]) for command in commands))

    @rule(
        connection=CONNECTIONS,
        commands=SOME,
        ending=st.sampled_from([*6 * ["result"], *TRANSACTION_ENDINGS]),
        pause_s=THEN,
    )
    def transaction(
        self, connection: int, commands: Sequence[str], ending: str, pause_s: float | None
    ) -> None:
        """Send a transaction, which depends on the keys that the connection watches."""
        self.send(connection, pause_s, request_of(commands, "transaction", ending))

    @rule(
        connection=CONNECTIONS,
        commands=SOME,
        ending=st.sampled_from([*4 * ["result"], *ENDINGS]),
        hides_names=st.booleans(),
        is_loaded=st.booleans(),
        pause_s=THEN,
    )
    def script(
        self,
        connection: int,
        commands: Sequence[str],
        ending: str,
        hides_names: bool,
        is_loaded: bool,
        pause_s: float | None,
    ) -> None:
        """Send a script that calls these commands."""
        request = request_of(commands, "script", ending, hides_names, is_loaded)
        self.send(connection, pause_s, request)

    @rule(seed=SEEDS, counts=st.tuples(COUNTS, COUNTS), pause_s=PAUSES_S)
    def race(self, seed: int, counts: Sequence[int], pause_s: float) -> None:
        """Let both connections send several requests of all kinds, which then share entries."""
        draw = self.generator(seed)
        for connection, count in enumerate(counts):
            self.send(connection, pause_s, *(draw.request() for _ in range(count)))

    @rule(connection=CONNECTIONS, key=KEYS | st.none(), pause_s=THEN)
    def watch(self, connection: int, key: str | None, pause_s: float | None) -> None:
        """Watch a further key, or none."""
        self.send(connection, pause_s, request_of([f"WATCH {key}" if key else "UNWATCH"]))

    @rule(connection=CONNECTIONS, database=DATABASES)
    def select(self, connection: int, database: int) -> None:
        """Select a database."""
        self.send(connection, None, request_of([f"SELECT {database}"]))

    @rule(connection=CONNECTIONS, command=st.sampled_from(HARMLESS))
    def interject(self, connection: int, command: str) -> None:
        """Send a harmless command behind the requests that are in progress."""
        if command == "SCRIPT FLUSH":  # a script that is being sent would need a second attempt
            self.run(self.background.finish())
        reply = self.run(self._clients[connection].ask_unrecorded(words_in(command)))
        assert not isinstance(reply, Error | OSError), f"a request fails: {command} gives {reply}"

    @precondition(lambda self: self.limits.store.sessions > 3)  # once evicted, it would back off
    @rule(commands=ONE, pause_s=PAUSES_S)
    def use_python_client(self, commands: Sequence[str], pause_s: float) -> None:
        """Send a command through ``impl.client``, which numbers its writes."""
        self.background.start(self._library.request(request_of(commands)))
        self.pass_time(pause_s)

    @rule(seed=SEEDS, opens_another=st.booleans())
    def call_in_session(self, seed: int, opens_another: bool) -> None:
        """Repeat a write of a session, and send a new one. Another session may evict it."""
        self.run(self._session.write(self.generator(seed)))
        if opens_another:
            with closing(self.run(Client.connect(self.node, self.history))) as client:
                self.run(open_session(client))

    @invariant()
    def requests_are_executed_promptly(self) -> None:
        """Check that no request is refused, and that none waits for anything but earlier ones."""
        for operation in self.history.operations[self._checked :]:
            if operation.status is Status.PENDING:
                return
            reply, self._checked = operation.reply, self._checked + 1
            if operation.status is Status.ANSWERED:
                allowed_s = PROMPT_S * (1 + len(operation.earlier))
                took_s = operation.answered_s - operation.sent_s
                assert took_s <= allowed_s, f"a request is slow:\n{operation}"
            else:
                is_asked_for = reply in (Error("EXECABORT"), Error("SESSIONEXPIRED"))
                is_too_large = isinstance(reply, Error) and reply.text == TOO_LARGE
                assert is_asked_for or is_too_large, f"a request fails: {reply}\n{operation}"

    # --- Time -----------------------------------------------------------------------------------

    @rule(seconds=st.sampled_from([0.002, 0.02, 0.3, 1.5]))
    def wait(self, seconds: float) -> None:
        """Let keys expire, and blocked reads end."""
        self.pass_time(seconds)

    def _on_entry(self, index: int, time_ms: int, commands: Sequence[bytes]) -> None:
        """Check that no key can expire early. The history checks that none is seen late."""
        if (ahead_ms := time_ms - self.loop.true_ms()) > 1000 * ROUNDING_S:
            self.loop.errors.append(f"keys expire early: the log is ahead by {ahead_ms} ms")
        for watcher, changed_at in self._changed_at.items():
            if changed_at == inf and watcher.unseen():
                self._changed_at[watcher] = self.loop.now

    @rule(key=KEYS, command=st.sampled_from(["PTTL", "TTL"]))
    def ask_time_left(self, key: str, command: str) -> None:
        """Check that a time to live counts down with true time, and not only with the log's."""
        place, unit_ms = (0, key.encode()), 1 if command == "PTTL" else 1000
        record, sent_ms = self.history.latest.live(place), self.loop.true_ms()
        left = self.run(self.node.ask(command, key))
        if not (record and record.expires_at) or self.history.latest.live(place) is not record:
            return  # the history checks what other requests do to it
        error_ms = unit_ms / 2 + 1000 * ROUNDING_S
        earliest_ms, latest_ms = sent_ms - error_ms, self.loop.true_ms() + error_ms
        if left == MISSING:
            assert record.expires_at <= latest_ms, f"a key expires early: {key}"
        else:
            at_ms = record.expires_at - left * unit_ms
            assert earliest_ms <= at_ms <= latest_ms, f"a time to live is wrong: {command} {left}"

    @rule(
        database=DATABASES,
        prefix=st.sampled_from(["", "t", "t2"]),
        count=st.sampled_from([1, 2, 100]),
        block_ms=st.sampled_from([1, 40, 700]),
    )
    def read_changes(self, database: int, prefix: str, count: int, block_ms: int) -> None:
        """Let a watcher of a prefix go on with XREAD. If all are blocked, add another."""
        watchers = self._watchers.setdefault((database, prefix), [])
        if all(watcher in self._changed_at for watcher in watchers):
            watchers.append(Watcher(self.history, database, prefix.encode()))
        watcher = next(watcher for watcher in watchers if watcher not in self._changed_at)
        self._changed_at[watcher] = inf
        self.background.start(self._read_changes(watcher, count, block_ms))

    async def _read_changes(self, watcher: Watcher, count: int, block_ms: int) -> None:
        with closing(await Client.connect(self.node, self.history)) as client:
            for _ in range(2):  # the first may only find its position
                began_at = self.loop.now
                self._changed_at[watcher] = began_at if watcher.unseen() else inf
                if await watcher.read(client, count, block_ms):
                    due = min(self._changed_at[watcher], began_at + block_ms / 1000)
                    self.check_ends_at(due, "XREAD")
        del self._changed_at[watcher]

    @rule(
        milliseconds=st.sampled_from([120, 300]),
        mode=st.sampled_from(["ALL", "WRITE"]),
        command=st.sampled_from(["EXISTS", "DEL"]),
    )
    def pause_clients(self, milliseconds: int, mode: str, command: str) -> None:
        """Check that CLIENT PAUSE holds back the commands that it names, for its time."""
        self.run(self.background.finish())
        began_at = self.loop.now
        self.run(self.node.ask("CLIENT", "PAUSE", milliseconds, mode))
        self.run(self.node.ask(command, "missing"))
        is_held = mode == "ALL" or command == "DEL"
        self.check_ends_at(began_at + is_held * milliseconds / 1000, f"CLIENT PAUSE {mode}")
        self.pass_time(milliseconds / 1000)

    def finish(self) -> None:
        for connection in range(len(self._clients)):
            self.send(connection, 0)
        self.run(self.background.finish())
        self.requests_are_executed_promptly()
        self.run(asyncio.sleep((STALE_POLLS + 1) * POLL_S))  # caches are checked meanwhile
        self.run(self.node.ask("DEL", "last"))  # the check stops before the latest version
        self.history.check()
