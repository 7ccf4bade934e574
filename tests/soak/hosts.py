"""A network of separate hosts, with the kernel's own TCP: one network namespace for each node.

The soak test runs in a new namespace too, which has no route out. It is the clients' host and the
router between the nodes. Each namespace ends with its processes.
"""

import asyncio
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager

from tests.soak.network import Link
from tests.support.processes import Node

PACKAGES = {
    **dict.fromkeys(["unshare", "nsenter"], "util-linux"),
    **dict.fromkeys(["ip", "tc", "ss"], "iproute2"),
    "nft": "nftables",
}
"""The programs that it needs, with their Debian packages."""
FORMER_NAMESPACE = "SOAK_FORMER_NAMESPACE"
PEERS, CLIENTS, HTTP = 7101, 7001, 7201
SLOW = "tbf rate 4mbit burst 16000 latency 20ms"
FIREWALL = """
table ip soak {
    set cut { type ipv4_addr . ipv4_addr; }
    set forgotten { type ipv4_addr . inet_service . ipv4_addr . inet_service; }
    chain lose {
        ip saddr . ip daddr @cut drop
        ip saddr . tcp sport . ip daddr . tcp dport @forgotten drop
        ip daddr . tcp dport . ip saddr . tcp sport @forgotten drop
    }
    chain arriving { type filter hook prerouting priority 0; jump lose; }
    chain leaving { type filter hook postrouting priority 0; jump lose; }
}
"""


def enter_own_namespace() -> None:
    """Start this program again in a new network namespace, or exit and say what that needs."""
    namespace = str(os.stat("/proc/self/ns/net").st_ino) if sys.platform == "linux" else ""
    if os.environ.get(FORMER_NAMESPACE, namespace) != namespace:
        return
    if not namespace or os.geteuid():
        sys.exit("--hosts needs Linux and root, to make network namespaces")
    if missing := sorted({PACKAGES[name] for name in PACKAGES if not shutil.which(name)}):
        sys.exit(f"--hosts needs more programs: install {', '.join(missing)}")
    trial = subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False)
    if trial.returncode:
        sys.exit(f"--hosts needs CAP_SYS_ADMIN and CAP_NET_ADMIN: {trial.stderr.decode().strip()}")
    environment = os.environ | {FORMER_NAMESPACE: namespace}
    os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.orig_argv[1:]], environment)


def _run(*words: str, text: str = "") -> str:
    return subprocess.run(words, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def _address(member: int) -> str:
    return f"10.77.{member}.2"


class Hosts:
    """A ``Network`` that drops packets, as real ones do. Call ``enter_own_namespace`` first."""

    quiet_s = 7.0  # by then a connection that does not recover from a partition is replaced

    def __init__(self) -> None:
        assert FORMER_NAMESPACE in os.environ, "this would change the machine's own network"
        self._holders: dict[int, subprocess.Popen[bytes]] = {}
        """For each host, a process that keeps its namespace until this one ends."""
        self._cut: Counter[Link] = Counter()
        _run("sh", "-ec", "ip link set lo up; echo 1 > /proc/sys/net/ipv4/ip_forward")
        _run("nft", "-f", "-", text=FIREWALL)

    def place(self, node: Node) -> None:
        member, pipe = node.member, subprocess.PIPE
        self._remove(member)
        hold = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        holder = self._holders[member] = subprocess.Popen(hold, stdin=pipe, stdout=pipe)
        assert holder.stdout is not None
        holder.stdout.readline()
        router = f"10.77.{member}.1"
        here = f"""link add name to{member} type veth peer name eth0 netns {holder.pid}
            address add {router}/24 dev to{member}
            link set to{member} up"""
        there = f"""link set lo up
            address add {_address(member)}/24 dev eth0
            link set eth0 up
            route add 10.77.0.0/16 via {router}"""
        _run("ip", "-batch", "-", text=here)
        _run(*self._launcher(member), "ip", "-batch", "-", text=there)
        node.host, node.launcher = _address(member), self._launcher(member)
        node.peers, node.clients, node.http = PEERS, CLIENTS, HTTP
        node.settings |= {"insecure-peers": "true", "insecure-clients": "true"}

    def _launcher(self, member: int) -> tuple[str, ...]:
        return "nsenter", f"--net=/proc/{self._holders[member].pid}/ns/net"

    async def attach(self, node: Node) -> None:
        """Do nothing, since a host keeps its link while its node is down."""

    @asynccontextmanager
    async def cut(self, links: Collection[Link]) -> AsyncIterator[None]:
        self._cut += Counter(links)
        self._update_cut()
        yield
        self._cut -= Counter(links)
        self._update_cut()

    def _update_cut(self) -> None:
        added = (f"add element soak cut {{ {_address(a)} . {_address(b)} }}" for a, b in self._cut)
        _run("nft", "-f", "-", text="\n".join(["flush set soak cut", *added]))

    @asynccontextmanager
    async def slow(self, links: Collection[Link]) -> AsyncIterator[None]:
        """Limit the cable of the host that all these links share, in their directions."""
        host = Counter(member for link in links for member in link).most_common(1)[0][0]
        sending = *self._launcher(host), "tc", "qdisc", "replace", "dev", "eth0", "root"
        receiving = "tc", "qdisc", "replace", "dev", f"to{host}", "root"
        commands = {sending if source == host else receiving for source, _ in links}
        for command in commands:
            _run(*command, *SLOW.split())
        yield
        for command in commands:
            _run(*command, "pfifo", "limit", "1000")

    async def forget_connections(self, node: Node) -> None:
        """Drop all further packets of a node's present connections, as a firewall may."""
        listed = await asyncio.to_thread(
            _run, *node.launcher, "ss", "-4Htn", "state", "established"
        )
        ends = (" . ".join(line.split()[2:4]).replace(":", " . ") for line in listed.splitlines())
        _run(
            "nft", "-f", "-", text="".join(f"add element soak forgotten {{ {e} }}\n" for e in ends)
        )

    def _remove(self, member: int) -> None:
        if holder := self._holders.pop(member, None):
            _run("ip", "link", "delete", f"to{member}")
            holder.communicate()

    def close(self) -> None:
        for member in [*self._holders]:
            self._remove(member)
        _run("nft", "delete", "table", "soak")
