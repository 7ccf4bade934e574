"""The web page of a local cluster: an overview of all nodes, with buttons to inject faults.

It listens on the loopback address. Requests from other sites are rejected by their ``Origin`` and
``Host`` headers.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any
from urllib.parse import unquote

from impl.store.cli.local_cluster import HOST, ask_http
from impl.store.monitoring.metrics import PAGE

Actions = Mapping[str, Callable[[int], None]]
"""The actions on a node, by button name."""


class LocalPage(ThreadingHTTPServer):
    """The HTTP server of the web page that shows a local cluster and injects faults into it."""

    def __init__(self, nodes: Mapping[int, int], actions: Actions, port: int = 0) -> None:
        """Start serving. ``nodes`` is a live mapping from member numbers to HTTP ports."""
        super().__init__((HOST, port), _Handler)
        self.nodes = nodes
        self.actions = actions
        self.faults: dict[int, str] = {}
        """The button that was pressed last, by member."""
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
        with ThreadPoolExecutor(max(len(self.nodes), 1)) as pool:
            nodes = list(pool.map(_ask, self.nodes, self.nodes.values()))
        for node in nodes:
            node["trouble"] = self.faults.get(node["member"])
        answered = [node for node in nodes if "elections" in node]
        leaders = {(e["term"], e["leader"]): e for node in answered for e in node["elections"]}
        return {
            "nodes": [
                {k: node.get(k) for k in ("member", "status", "error", "trouble")} for node in nodes
            ],
            "elections": [leaders[key] for key in sorted(leaders, reverse=True)][:10],
            "load": {
                name: sum(node["load"][name] for node in answered)
                for name in ("commands", "writes", "write_seconds")
            },
            "controls": list(self.actions),
        }


def _ask(member: int, port: int) -> dict[str, Any]:
    """Return one node's overview, or the reason why there is none."""
    if not (response := ask_http(port, "/overview")):
        return {"member": member, "error": "is starting or has exited: see its log"}
    return {**response, **response["nodes"][0]}


class _Handler(BaseHTTPRequestHandler):
    server: LocalPage
    protocol_version = "HTTP/1.1"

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
            self.server.faults[int(member)] = action
            self.server.actions[action](int(member))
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
