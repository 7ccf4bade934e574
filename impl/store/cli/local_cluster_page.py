"""The web page of a local cluster: an overview of all nodes, with buttons to inject faults.

It listens on the loopback address. Requests from other sites are rejected by their ``Origin`` and
``Host`` headers.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from operator import itemgetter
from threading import Thread
from typing import Any
from urllib.parse import unquote

from impl.store.cli.local_cluster import HOST, ask_http
from impl.store.monitoring.metrics import PAGE

Actions = Mapping[str, Callable[[int], None]]
"""The actions on a node, by button name."""
ENDED_BY = {"resume": "pause", "reconnect": "cut off"}
ELECTIONS = 10


class LocalPage(ThreadingHTTPServer):
    """The HTTP server of the web page that shows a local cluster and injects faults into it."""

    def __init__(self, nodes: Mapping[int, int], actions: Actions, port: int = 0) -> None:
        """Start serving. ``nodes`` is a live mapping from member numbers to HTTP ports."""
        super().__init__((HOST, port), _Handler)
        self.nodes = nodes
        self.actions = actions
        self.faults = defaultdict[int, set[str]](set)
        """The faults that the page has begun and not ended, by member."""
        self._elections: dict[int, dict[str, int]] = {}
        """The first report of each term's leader, which a restarted node reports again."""
        self.hosts = {f"{name}:{self.server_port}" for name in (HOST, "localhost")}
        Thread(target=self.serve_forever, name="page", daemon=True).start()

    @property
    def url(self) -> str:
        return f"http://{HOST}:{self.server_port}/"

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def overview(self) -> dict[str, Any]:
        """Return the status of every node, and the elections that they know of."""
        ports = dict(self.nodes)  # another thread may remove one
        with ThreadPoolExecutor(max(len(ports), 1)) as pool:
            answers = list(pool.map(partial(ask_http, path="/overview"), ports.values()))
        reports = [election for answer in answers for election in answer.get("elections", ())]
        for election in sorted(reports, key=itemgetter("at_ms")):
            self._elections.setdefault(election["term"], election)
        nodes = []
        for member, answer in zip(ports, answers, strict=True):
            node = {"member": member, "faults": sorted(self.faults[member])}
            if answer:
                node |= {"status": answer["nodes"][0]["status"], "load": answer["load"]}
            nodes.append(node)
        return {
            "nodes": nodes,
            "elections": [self._elections[term] for term in sorted(self._elections)[-ELECTIONS:]],
            "controls": list(self.actions),
        }

    def press(self, member: int, action: str) -> None:
        """Begin or end a fault. Raises ``OSError`` if a node cannot be started."""
        if action == "stop":
            self.overview()  # for the elections that only this process knows
        self.actions[action](member)
        if action == "stop":
            self.faults[member] = {action}  # the others end with the process
        elif action == "start":
            self.faults[member] = set()
        elif action in ENDED_BY:
            self.faults[member].discard(ENDED_BY[action])
        else:
            self.faults[member].add(action)


class _Handler(BaseHTTPRequestHandler):
    server: LocalPage

    def do_GET(self) -> None:
        """Serve the page and its data."""
        if not self._is_ours():
            self._send(HTTPStatus.FORBIDDEN, "cross-origin requests are not allowed\n")
        elif self.path == "/":
            self._send(HTTPStatus.OK, PAGE.read_text(encoding="utf-8"), "text/html")
        elif self.path == "/overview":
            self._send(HTTPStatus.OK, json.dumps(self.server.overview()), "application/json")
        else:
            self._send(HTTPStatus.NOT_FOUND, "there is no such page\n")

    def do_POST(self) -> None:
        """Handle a button, as in ``/nodes/2/pause``."""
        _, _, member, action = (*unquote(self.path).split("/"), "", "", "")[:4]
        if not self._is_ours() or "Origin" not in self.headers:
            self._send(HTTPStatus.FORBIDDEN, "cross-origin requests are not allowed\n")
        elif action in self.server.actions and member in map(str, self.server.nodes):
            try:
                self.server.press(int(member), action)
            except OSError as error:
                self._send(HTTPStatus.INTERNAL_SERVER_ERROR, f"{error}\n")
            else:
                self._send(HTTPStatus.OK, "done\n")
        else:
            self._send(HTTPStatus.NOT_FOUND, "there is no such button\n")

    def _is_ours(self) -> bool:
        """Return whether the request comes from this page, and not from another site."""
        origin = self.headers.get("Origin", "http://" + self.headers.get("Host", ""))
        return {self.headers.get("Host"), origin.removeprefix("http://")} <= self.server.hosts

    def _send(self, status: HTTPStatus, text: str, kind: str = "text/plain") -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", f"{kind}; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 (as it is named there)
        """Do not log requests."""
