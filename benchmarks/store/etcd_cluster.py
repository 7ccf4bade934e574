"""Start three nodes of etcd, and talk to them through its JSON gateway."""

import json
import shutil
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from benchmarks.common import NotInstalled, version_of
from benchmarks.store.cluster import wait_for
from impl.store.cli.local_cluster import HOST, Ports


def title() -> str:
    """Return the name and the version."""
    return f"etcd {version_of('etcd', '--version')}"


def commands(folder: Path, ports: Sequence[Ports], *more: str) -> list[list[str]]:
    """Return the command of each node."""
    if shutil.which("etcd") is None:
        raise NotInstalled("not installed: `apt-get install etcd-server`")
    cluster = ",".join(f"n{i}=http://{HOST}:{p.peers}" for i, p in enumerate(ports))
    found = []
    for i, p in enumerate(ports):
        client, peer = f"http://{HOST}:{p.clients}", f"http://{HOST}:{p.peers}"
        flags = {
            "name": f"n{i}",
            "data-dir": str(folder / f"n{i}"),
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": cluster,
            "log-level": "error",
        }
        found.append(["etcd", *(f"--{name}={value}" for name, value in flags.items()), *more])
    return found


def post(port: int, path: str, body: object, timeout_s: float) -> Any:
    """Send a request, and return its response. Raises ``OSError`` if it fails."""
    with closing(HTTPConnection(HOST, port, timeout=timeout_s)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        response = connection.getresponse()
        if response.status != 200:
            raise ConnectionError(response.read())
        return json.load(response)


def leader_among(ports: Sequence[Ports]) -> int:
    """Wait until all nodes name the same leader, and return its position."""

    def agreed() -> list[int]:
        states = [post(p.clients, "maintenance/status", {}, 2) for p in ports]
        leaders = {state["leader"] for state in states}
        return [i for i, state in enumerate(states) if leaders == {state["header"]["member_id"]}]

    return wait_for(agreed, "a leader of etcd")[0]
