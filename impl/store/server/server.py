"""The server process: a Raft member, the key-value store, the Redis port and the HTTP port."""

import asyncio
import errno
import logging
import os
import re
import secrets
import signal
import socket
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import fields, replace
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from aiohttp.web import AppRunner

from impl.consensus.background_tasks import restart_on_error
from impl.consensus.backup.snapshot_download import Exports
from impl.consensus.clock.local import LoopClock
from impl.consensus.config import tls
from impl.consensus.config.address import Address, ConfigError
from impl.consensus.health.checks import check_certificates
from impl.consensus.health.status_report import status_of
from impl.consensus.health_conditions import Problem, printable
from impl.consensus.member import Member, open_directory
from impl.consensus.membership.address_book import MemberAddresses, WithAddresses, was_removed
from impl.consensus.membership.reachability import reaches_quorum
from impl.consensus.node.clock_correction import correct_clock, share_skew
from impl.consensus.node.node import Observer, Probes
from impl.consensus.node.requests.pending import NotDone, outcome_of
from impl.consensus.storage.storage import SqliteStorage
from impl.consensus.worker_threads import in_thread
from impl.store.config.mistakes import open_access
from impl.store.config.settings import StoreSettings, tls_for_clients
from impl.store.config.spelling import FLAGS, Flags
from impl.store.config.text_files import password_defect, read_password
from impl.store.data.operations import newest_version
from impl.store.data.store import KeyValueStore
from impl.store.monitoring.conditions import check_memory, too_many_clients
from impl.store.monitoring.logging_setup import set_level
from impl.store.monitoring.metrics import Metrics, application, serve_http
from impl.store.monitoring.status import StoreStatus, resident_bytes
from impl.store.redis.clients.auth import VERSION
from impl.store.redis.clients.sentinel import Members, Sentinel
from impl.store.redis.network.listener import ClientListener
from impl.store.redis.scripts.runner import Worker
from impl.store.redis.session import InfoSections
from impl.store.redis.watching.change_stream import Watchers
from impl.store.server.clock_correction import set_skew
from impl.store.server.limits import ServerLimits
from impl.store.server.raft_commands import Administration
from spec.log import last_index
from spec.recovery.identity import numbers_in
from spec.state import ServerId

log = logging.getLogger("impl.admin.server")
CERTIFICATES_S = 1.0
"""How often the certificate files are checked for changes."""
STOPPING = "this node is shutting down"
PARTITION_SIGNALS = "RAFTCTL_PARTITION_SIGNALS"
"""The variable by which ``cluster up`` lets its page partition the nodes."""
_RUN = secrets.token_hex(20)
"""INFO's ``run_id``, by which clients detect that a node restarted and lost its script cache."""


class StoreServer:
    """One process; ``run`` serves until it is stopped."""

    @FLAGS.errors()
    def __init__(
        self,
        settings: StoreSettings,
        storage: SqliteStorage,
        reload_settings: Callable[[], StoreSettings],
        clock: LoopClock | None = None,
        observe: Observer | None = None,
        new_worker: Callable[[], Worker] = Worker,
        limits: ServerLimits | None = None,
    ) -> None:
        """Assemble a server. ``clock`` gives time and randomness; a worker runs Lua."""
        self._limits = limits = limits or ServerLimits.of(settings)
        self._settings = settings
        self._reload_settings = reload_settings
        self._loop = asyncio.get_running_loop()
        self._failure: asyncio.Future[str] = self._loop.create_future()
        self._tls = (tls.for_members(settings), tls_for_clients(settings))
        ports = zip(("member certificates", "client certificates"), self._tls, strict=True)
        self._certificates = {subject: contexts for subject, contexts in ports if contexts}
        self._unusable: dict[str, str] = {}
        """The error for each item that could not be reloaded."""
        self._is_stopping = False
        self.metrics = Metrics()
        self._store = store = KeyValueStore(limits.store)
        self.machine = WithAddresses(store)
        self.member = member = Member(
            settings,
            storage,
            self.machine,
            spelling=Flags(endpoint=str(settings.client_address)),
            on_failure=self._fail,
            contexts=self._tls[0],
            probes=Probes(
                committed=self.metrics.commit_seconds.observe,
                leader=self.metrics.note_leader,
                refuses=lambda refusal: self.listener.unblock(refusal),
            ),
            synced=self.metrics.sync_seconds.observe,
            clock=clock,
            observe=observe,
            limits=limits,
            commands_version=newest_version(),
        )
        self.node, self.peers = member.node, member.peers
        share_skew(self.node, lambda: store.timeline.skew_ms, can_correct=lambda error_ms: True)
        self.peers.on_refused = self.metrics.count_refused
        self.health = member.health
        self.health.sources.append(self._problems)
        self.health.on_stale = lambda refusal: self.listener.unblock(refusal)
        self.peers.report = self._report
        self.exports = Exports(
            node=self.node,
            directory=settings.data_dir / "snapshots",
            cluster=settings.cluster,
            member=settings.member,
            count_keys=lambda: self.machine.key_count,
            now_ms=self.node.time.median_wall_ms,
            piece_bytes=limits.backup_piece_bytes,
        )
        self.administration = Administration(
            member=member,
            machine=self.machine,
            own=self._own_place,
            status=self.status,
            exports=self.exports,
        )
        self._sentinel = Sentinel(settings.cluster, self._client_addresses)
        self.listener = ClientListener(
            node=self.node,
            limits=limits.clients,
            queued_bytes=limits.node.queued_bytes,
            about=self.about,
            admin=self.administration.answer,
            watchers=Watchers(store),
            query=lambda query: store.query(self.node.time.exact_ms(), query),
            password=read_password(settings.password_file) if settings.password_file else None,
            sentinel=self._sentinel,
            new_worker=new_worker,
        )
        self.metrics.observe(self.status, self.listener.commands, self.listener.errors)

    def _own_place(self) -> MemberAddresses:
        """Return this node's advertised addresses.

        Resolve a wildcard host from the address book.
        """
        peers, clients = self._settings.advertised_peer_address, self._settings.client_address
        if peers.is_wildcard and (known := self.machine.book.get(self._settings.member)):
            peers = known.peers
        return MemberAddresses(
            peers, Address(peers.host, clients.port) if clients.is_wildcard else clients
        )

    def _report(self, peer: ServerId) -> tuple[tuple[str, ...], bool]:
        """Return what to tell a peer: this node's lasting problems, and if the peer was removed."""
        is_removed = self.node.leads and was_removed(self.node.server, self.machine.book, peer)
        is_awaited = peer in self.member.admission.evidence.awaited
        return self.health.lasting(), is_removed and not is_awaited

    @property
    def _validities(self) -> list[tls.Validity]:
        return [validity for each in self._certificates.values() for validity in each.validities]

    def _problems(self) -> Iterator[Problem]:
        """Yield the health conditions that only a server has."""
        if self._is_stopping:
            yield Problem(kind="stopped", text=STOPPING, is_ready=False)
        yield from check_memory(self._store.used_bytes, self._store.quota)
        yield from check_certificates(self._validities, self.node.clock.wall_ms())
        for error in self._unusable.values():
            text = f"{error}; correct it before the next start, and send SIGHUP"
            yield Problem(kind="settings", text=text)
        if len(clients := self.listener.clients) >= self.listener.limits.connections:
            yield too_many_clients([client.host for client in clients], self._settings.max_clients)

    async def run(self, stop: asyncio.Event) -> str | None:
        """Serve until ``stop`` is set or a fatal error occurs; return the error, if any."""
        _, contexts = self._tls
        settings = self._settings
        with listening("listen-peers", settings.peer_address):
            await self.member.start()
        with listening("listen-clients", settings.listen_clients):
            await self.listener.start(
                settings.listen_clients, contexts.server if contexts else None
            )
        http = await self._start_http()
        scheme = "rediss" if contexts else "redis"
        log.info("serving %s://%s", scheme, self._settings.listen_clients)
        notify_systemd("READY=1")
        self._start_upkeep()
        stopping = self._loop.create_task(stop.wait())
        ends: list[asyncio.Future[Any]] = [stopping, self._failure]
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        if not self._failure.done():
            await self._drain()
        stopping.cancel()
        failure = self._failure.result() if self._failure.done() else None
        self.node.stop(failure or STOPPING)
        if http is not None:
            await http.cleanup()
        await self.listener.close()
        self.exports.close()
        await self.member.close()
        return failure

    def _start_upkeep(self) -> None:
        """Start the background work without which the node can still serve."""
        upkeep: dict[str, Callable[[], Awaitable[None]]] = {
            "announcing the addresses": self.administration.announce_addresses,
            "correcting the clock": partial(
                correct_clock, self.node, partial(set_skew, self.node), self._limits.clock_check_s
            ),
        }
        for subject, contexts in self._certificates.items():
            upkeep[f"watching the {subject}"] = partial(self._watch_certificates, subject, contexts)
        for subject, work in upkeep.items():
            self.member.run_in_background(restart_on_error(subject, work))

    async def _drain(self) -> None:
        """Become unready, transfer leadership, and complete the requests that have begun."""
        self._is_stopping = True
        was_leader = self.node.leads
        await self.administration.transfer_before_exit()
        with suppress(TimeoutError):
            async with asyncio.timeout(self._settings.request_timeout):
                await self.listener.drain(NotDone(STOPPING, "SHUTDOWN"))
        if was_leader and not self.node.leads:
            # Followers await the outcomes of the writes that they forwarded. After a read through
            # the new leader, this node knows them all. Those still on their way are then rejected.
            with suppress(TimeoutError):
                async with asyncio.timeout(self._settings.election_timeout_max):
                    await outcome_of(partial(self.node.read, ()))
            await asyncio.sleep(self._settings.heartbeat)

    async def _start_http(self) -> AppRunner | None:
        """Open the HTTP port, if one is configured."""
        address = self._settings.listen_http
        if address is None:
            return None
        app = application(self.status, self.metrics, self._settings.election_timeout_max, address)
        with listening("listen-http", address):
            runner, port = await serve_http(app, address)
        log.info("serving metrics and status at http://%s", Address(address.host, port))
        return runner

    def cut_off(self, is_cut_off: bool) -> None:
        """Start or end a simulated network partition between this node and the other members."""
        self.peers.is_cut_off = is_cut_off
        if is_cut_off:
            log.warning("simulated partition started: cut off from the other members")
        else:
            log.warning("simulated partition ended: reconnected to the other members")

    def reload(self) -> None:
        """Reload certificates, password and log level; log the settings that need a restart."""
        for subject, contexts in self._certificates.items():
            self._reload(subject, contexts.reload)
        if (file := self._settings.password_file) is not None:
            self._reload("password", partial(self._reload_password, file))
        self._reload("settings", lambda: self._apply_settings(self._reload_settings()))

    def _reload(self, subject: str, reload: Callable[[], None]) -> None:
        """Reload one item. Whatever goes wrong, keep its previous version, and report why."""
        try:
            reload()
        except Exception as error:
            reason = str(error) if isinstance(error, ConfigError) else f"{subject}: {error!r}"
            log.error("reload failed, keeping the previous %s: %s", subject, reason)
            self._unusable[subject] = reason
        else:
            log.info("reloaded the %s", subject)
            self._unusable.pop(subject, None)

    async def _watch_certificates(self, subject: str, contexts: tls.Contexts) -> None:
        """Reload a port's certificates when their files have changed and then stay the same.

        Files that could not be used are tried again, since a certificate may not be valid yet.
        """
        seen = tried = contexts.stamp
        for turn in count():
            await asyncio.sleep(CERTIFICATES_S)
            before, seen = seen, await in_thread(contexts.files.stamp)
            if seen == before and seen != contexts.stamp and (seen != tried or turn % 30 == 0):
                tried = seen
                self._reload(subject, contexts.reload)

    def _reload_password(self, file: Path) -> None:
        password = read_password(file)
        if password != self.listener.password and (defect := password_defect(file, password)):
            raise ConfigError(defect)
        self.listener.password = password

    def _apply_settings(self, settings: StoreSettings) -> None:
        before = self._settings
        self._settings = replace(before, log_level=settings.log_level)
        if settings.log_level != before.log_level:
            set_level(settings.log_level)
            log.warning("log-level is %s, it was %s", settings.log_level, before.log_level)
        waiting = [
            FLAGS.name(f.name)
            for f in fields(settings)
            if getattr(settings, f.name) != getattr(self._settings, f.name)
        ]
        if waiting:
            log.warning("a restart is needed to apply the changes to %s", ", ".join(waiting))

    def _fail(self, reason: str) -> None:
        if not self._failure.done():
            log.critical("%s", reason)
            self._failure.set_result(reason)

    def status(self) -> StoreStatus:
        """Return the member's status, with that of the store and the client port."""
        validities = sorted(self._validities, key=lambda validity: validity.not_after)
        return StoreStatus(
            **vars(status_of(self.member, self.machine.book)),
            keys=self.machine.key_count,
            data_bytes=self._store.used_bytes,
            maxmemory=self._store.quota,
            certificates={
                validity.description: validity.not_after.timestamp()
                for validity in reversed(validities)
            },
            clients=len(self.listener.clients),
            open_access=bool(open_access(self._settings)),
        )

    def _client_addresses(self) -> Members:
        """Return the members' client addresses and the leader's, for SENTINEL and ROLE.

        During an election this node names itself as the leader.
        """
        book, leader = self.machine.book, self.node.leader
        own = self._own_place().clients or self._settings.client_address
        addresses = {
            m: book[m].clients or own
            for m in numbers_in(self.node.server.configuration)
            if m in book and book[m].clients
        }
        addresses[self._settings.member] = own
        offers, failures = self.peers.offers(), self.peers.failures()
        down = {m for m in addresses if m in failures or (m in offers and offers[m].is_down)}
        if self.health.is_down:
            down.add(self._settings.member)
        is_lost = False
        if leader is None or leader in failures:  # this node forwards once there is a leader
            leader, is_lost = self._settings.member, self.health.is_down
        return Members(
            own=own,
            leader=None if is_lost else addresses.get(leader, own),
            everyone=tuple(addresses.values()),
            down=frozenset(addresses[m] for m in down),
            has_quorum=reaches_quorum(self.member),
        )

    def about(self) -> InfoSections:
        """Return the fields of INFO. Fields that Redis also has keep their Redis meaning."""
        node, server, problems = self.node, self.node.server, self.health.problems()
        return {
            "Server": {
                "redis_version": VERSION,
                "redis_mode": "standalone",
                "arch_bits": sys.maxsize.bit_length() + 1,
                "process_id": os.getpid(),
                "run_id": _RUN,
                "tcp_port": self._settings.listen_clients.port,
                "uptime_in_seconds": int(self.node.clock.now() - self.member.started_at),
            },
            "Clients": {
                "connected_clients": len(self.listener.clients),
                "maxclients": self.listener.limits.connections,
                "blocked_clients": len(self.listener.watchers) + self.listener.registry.waiting,
                "tracking_clients": len(self.listener.tracking),
            },
            "Memory": {
                "used_memory": self._store.used_bytes,
                "used_memory_rss": resident_bytes(),
                "used_memory_dataset": self._store.used_bytes,
                "maxmemory": self._store.quota,
                "maxmemory_policy": "noeviction",
            },
            "Stats": {
                "total_connections_received": self.listener.admitted,
                "total_commands_processed": sum(self.listener.commands.values()),
                "total_error_replies": self.listener.errors.total(),
                **self.listener.tracking.statistics(),
            },
            "Persistence": {"loading": 0, "aof_enabled": 1},
            "Replication": self._sentinel.replication(),
            "Cluster": {"cluster_enabled": 0},
            "Keyspace": {
                f"db{number}": f"keys={keys},expires={expiring},avg_ttl=0"
                for number, (keys, expiring) in self._store.key_counts.items()
            },
            "Raft": {
                "member": self._settings.member,
                "raft_role": type(server.role).__name__.lower(),
                "term": server.current_term,
                "leader": node.leader,
                "commit_index": server.commit_index,
                "applied_index": node.applied_index,
                "last_index": last_index(server.log),
                "ready": int(all(problem.is_ready for problem in problems)),
                **{f"problem_{p.kind}": printable(p.text).replace(",", ";") for p in problems},
            },
        }


async def serve(
    settings: StoreSettings, reload_settings: Callable[[], StoreSettings]
) -> str | None:
    """Open the data directory and serve until SIGTERM or SIGINT; return the fatal error, if any.

    On SIGHUP, ``reload_settings`` returns the current settings or raises ``ConfigError``. SIGUSR1
    and SIGUSR2 are ignored, except under ``cluster up``: there they begin and end a partition.
    """
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    for number in (signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, signal.SIG_IGN)
    loop.add_signal_handler(signal.SIGHUP, lambda: server.reload())  # also while the data is read
    with FLAGS.errors():
        storage = open_directory(settings)
    server: StoreServer = StoreServer(settings, storage, reload_settings)
    if PARTITION_SIGNALS in os.environ:
        loop.add_signal_handler(signal.SIGUSR1, server.cut_off, True)
        loop.add_signal_handler(signal.SIGUSR2, server.cut_off, False)
    return await server.run(stop)


def notify_systemd(state: str) -> None:
    """Send a state to systemd, if it has started this process (``Type=notify``)."""
    if place := os.environ.get("NOTIFY_SOCKET"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifier, suppress(OSError):
            notifier.sendto(state.encode(), re.sub("^@", "\0", place))


@contextmanager
def listening(flag: str, address: Address) -> Iterator[None]:
    """Turn a failure to open a port into a ``ConfigError`` that names its setting."""
    try:
        yield
    except OSError as error:
        # uvloop's message repeats the address. A failed name lookup has a negative errno.
        number = error.errno or 0
        cause = os.strerror(number) if number > 0 else error.strerror
        if number == errno.EADDRNOTAVAIL or number < 0:  # as behind a forwarded port, or a service
            remedy = f"give --{flag} 0.0.0.0:{address.port}"
            cause = f"{cause}; if others reach this node there, {remedy}"
        raise ConfigError(f"{flag} {address}: {cause}") from None
