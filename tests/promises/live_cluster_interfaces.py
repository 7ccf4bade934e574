"""The interfaces of a running cluster: Redis commands, HTTP routes, metrics and raftctl output."""

import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import redis
from prometheus_client.parser import text_string_to_metric_families

from tests.support.processes import SLOW, Node, Nodes, eventually, free_port

ROUTES = ("/", "/overview", "/livez", "/readyz", "/readyz?serial", "/status", "/metrics")
SUBCOMMANDS = (
    *("RAFT STATUS", "RAFT LEADER", "RAFT MEMBER LIST", "RAFT LOG 1 1", "RAFT COMPACT"),
    *("RAFT SNAPSHOT TAKE", "RAFT SNAPSHOT TAKE SERIAL"),
    *("SESSION OPEN", "SESSION CALL 1 1 1 INCR counter", "SESSION WATCH counter 0"),
)
"""Calls of subcommands that ``COMMAND DOCS`` does not list."""
TABLES = (
    *("status", "member list", "log dump", "member remove FOLLOWER --dry-run", "compact"),
    *("snapshot save DIR/saved", "snapshot inspect DIR/saved"),
    "snapshot restore DIR/saved 1=DIR/restored --cluster new --members 1=127.0.0.1:7911",
    "health",
    "bench --seconds 0.2 --clients 1",
)
"""Commands of raftctl that print a table."""


def observe(directory: Path) -> dict[str, Any]:
    """Start three nodes in the directory, collect what they offer, and stop them."""
    nodes = Nodes(directory, 3, **SLOW)
    try:
        nodes.start()
        assert nodes.run("set", "greeting", "hello").returncode == 0
        leader = nodes.leader()
        eventually(lambda: leader.get("/readyz")[0] == 200, "the leader is ready")
        info = eventually(
            lambda: fields if "slave1" in (fields := info_fields(leader)) else None,
            "both followers are connected",
        )
        found = {
            "routes": {route: leader.get(route)[0] for route in ROUTES},
            "/overview": field_paths(json.loads(leader.get("/overview")[1])),
            "redis commands": commands(leader),
            "redis subcommands": [call for call in SUBCOMMANDS if succeeds(leader, call)],
            "redis INFO": info,
            "redis CONFIG": sorted(ask(leader, "CONFIG GET *")[::2]),
            "raftctl columns": {command: columns(nodes, command) for command in TABLES},
            "raftctl exit codes": exit_codes(nodes),
        }
        found["/overview"] = [path for path in found["/overview"] if ".status." not in path]
        return found | monitoring(nodes)
    finally:
        nodes.stop()


def ask(node: Node, command: str) -> Any:
    """Send a command, and return the reply without redis-py's conversions."""
    connection = redis.Connection(
        host="127.0.0.1", port=node.clients, protocol=2, decode_responses=True, socket_timeout=60
    )
    try:
        connection.send_command(*command.split())
        return connection.read_response()
    finally:
        connection.disconnect()


def succeeds(node: Node, command: str) -> bool:
    """Return whether the reply to a command is not an error."""
    try:
        ask(node, command)
    except redis.ResponseError:
        return False
    return True


def commands(node: Node) -> dict[str, list[str]]:
    """List each Redis command and subcommand with the keywords of its options."""

    def pairs(flat: list[Any]) -> dict[str, Any]:
        return dict(zip(flat[::2], flat[1::2], strict=True))

    def keywords(about: dict[str, Any]) -> Iterator[str]:
        for argument in map(pairs, about.get("arguments", ())):
            if "token" in argument:
                yield argument["token"]
            yield from keywords(argument)

    def walk(documents: list[Any]) -> Iterator[tuple[str, list[str]]]:
        for name, flat in pairs(documents).items():
            yield name, sorted(set(keywords(pairs(flat))))
            yield from walk(pairs(flat).get("subcommands", []))

    return dict(walk(ask(node, "COMMAND DOCS")))


def info_fields(node: Node) -> list[str]:
    """List the sections and fields of ``INFO``."""
    return [line.partition(":")[0] for line in ask(node, "INFO").splitlines() if line]


def columns(nodes: Nodes, command: str) -> dict[str, int]:
    """Map each column of a command's table to its position, on which ``-w simple`` relies."""
    command = command.replace("FOLLOWER", str(nodes.follower().member))
    words = [word.replace("DIR", str(nodes.directory)) for word in command.split()]
    done = nodes.run(*words, "-w", "json")
    assert done.returncode == 0, done
    return {name: position for position, name in enumerate(json.loads(done.stdout)[0])}


def exit_codes(nodes: Nodes) -> dict[str, int]:
    """Run raftctl to each outcome that needs no fault."""
    runs = {
        "done": "get greeting",
        "no such key": "get missing",
        "refused": "member remove 9",
        "usage": "get",
        "unreachable": f"get greeting --timeout 0.2 --endpoints 127.0.0.1:{free_port()}",
    }
    return {outcome: nodes.run(*run.split()).returncode for outcome, run in runs.items()}


def monitoring(nodes: Nodes) -> dict[str, Any]:
    """Collect metrics and ``/status``, with the faults that make the optional parts appear."""
    leader = nodes.leader()
    with socket.create_connection(("127.0.0.1", leader.peers)) as stranger:
        stranger.sendall(b"\xff" * 64)
    for name in ("rejected_frames_total{", "peer_round_trip_seconds{", "clock_ahead_seconds "):
        wait_for_sample(leader, f"raft_{name}")
    text = "".join(node.get("/metrics")[1] for node in nodes.values())
    for node in nodes.values():
        if node is not leader:
            node.kill()
    text += wait_for_sample(leader, 'raft_problem{kind="no-quorum"}')
    return {
        "metrics": metrics(text),
        "/status": field_paths(leader.status()),
        "routes without a quorum": {route: leader.get(route)[0] for route in ("/livez", "/readyz")},
    }


def wait_for_sample(node: Node, prefix: str) -> str:
    """Wait until a line of ``/metrics`` starts with the prefix, and return the whole page."""

    def page() -> str:
        text = node.get("/metrics")[1]
        return text if f"\n{prefix}" in text else ""

    return eventually(page, f"/metrics has {prefix}", 30)


def metrics(text: str) -> dict[str, dict[str, Any]]:
    """List each metric with its type and the names of its labels."""
    found: dict[str, dict[str, Any]] = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            if sample.name.endswith("_created"):  # added by the client library
                continue
            about = {"type": family.type, "labels": sorted(sample.labels)}
            about = found.setdefault(sample.name, about)
            if sample.name == "raft_commands_total":
                about["kinds"] = sorted({*about.get("kinds", ()), sample.labels["kind"]})
    return dict(sorted(found.items()))


def field_paths(value: object, prefix: str = "") -> list[str]:
    """List the fields of a JSON value, as in ``peers.address``."""
    found: set[str] = set()
    if isinstance(value, dict):
        for name, item in value.items():
            found |= {prefix + name, *field_paths(item, f"{prefix}{name}.")}
    elif isinstance(value, list):
        found = {path for item in value for path in field_paths(item, prefix)}
    return sorted(found)
