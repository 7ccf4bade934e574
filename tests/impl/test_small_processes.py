"""Real processes of ``impl.small`` keep their data when they are killed, and survive bad input."""

import sqlite3
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from impl.codec import encode_message
from spec.messages import RequestVote
from tests.support.processes import ROOT, eventually, free_port

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]


class Servers(dict):
    """The running processes, by their IDs."""

    def __init__(self, directory, size):
        self.directory, self.ports = directory, [free_port() for _ in range(size)]

    def __enter__(self):
        for i in range(len(self.ports)):
            self.start(i + 1)
        return self

    def __exit__(self, *_):
        for i in list(self):
            self.kill(i)

    def command(self, i):
        return [sys.executable, "-m", "impl.small", *map(str, (i, self.directory, *self.ports))]

    def start(self, i):
        self[i] = subprocess.Popen(self.command(i), cwd=ROOT)

    def kill(self, i):
        self[i].kill()
        assert self.pop(i).wait() == -9, "it had stopped by itself"

    def succeed(self, method, key, body=None):
        def attempt():
            status, reply = ask(self.ports[min(self) - 1], method, f"/keys/{key}", body)
            return status == 200 and [reply]

        return eventually(attempt, f"{method} {key}")[0]


def ask(port, method, path, body=None):
    with closing(HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        if response.status == 307:
            target = urlsplit(response.headers["Location"])
            return ask(target.port, method, target.path, body)
        return response.status, response.read()


def test_writes_survive_each_death_and_a_follower_catches_up_on_10_mb(tmp_path):
    with Servers(tmp_path, 3) as servers:
        written = {}
        for victim, count in (1, 170), (2, 3), (3, 3):  # the second round needs server 1's log
            servers.kill(victim)
            for key in (f"{victim}-{n}" for n in range(count)):
                written[key] = key.encode().ljust(60_000)
                servers.succeed("PUT", key, written[key])
            servers.start(victim)
        assert all(servers.succeed("GET", key) == value for key, value in written.items())


def test_a_single_server_answers_and_refuses_malformed_requests(tmp_path):
    vote = RequestVote(term=9, candidate_id=7, last_log_index=0, last_log_term=0)
    with Servers(tmp_path, 1) as servers:
        servers.succeed("PUT", "a=b%20%C3%A9/c", b"\xff=\0")
        for request, status in {
            ("POST", "/raft/2", b"nonsense"): 400,
            ("POST", "/raft/x", b""): 400,
            ("POST", "/raft/7", encode_message(vote)): 400,
            ("PUT", "/keys/a", bytes(100_000)): 413,
            ("DELETE", "/keys/a"): 405,
            ("GET", "/keys/a"): 404,
            ("GET", "/keys/%ff"): 404,
        }.items():
            assert ask(servers.ports[0], *request)[0] == status
        second = subprocess.run(servers.command(1), cwd=ROOT, capture_output=True, text=True)
        assert (second.returncode, len(second.stderr.splitlines())) == (1, 1)
        assert servers.succeed("GET", "a=b%20%C3%A9/c") == b"\xff=\0"


@pytest.mark.parametrize("is_of_release_0_8", [False, True])
def test_a_server_refuses_another_list_of_ports(tmp_path, is_of_release_0_8):
    with Servers(tmp_path, 1) as servers:
        servers.succeed("PUT", "key", b"value")
        servers.kill(1)
        if is_of_release_0_8:
            with closing(sqlite3.connect(tmp_path / "1.db")) as db:
                db.execute("DROP TABLE cluster")
            servers.start(1)
            assert servers.succeed("GET", "key") == b"value"
            servers.kill(1)
        longer = [*servers.command(1), str(free_port())]
        done = subprocess.run(longer, cwd=ROOT, capture_output=True, text=True, timeout=60)
        (line,) = done.stderr.splitlines()
        assert (done.returncode, f"belongs to the ports {servers.ports[0]}:" in line) == (1, True)
        servers.start(1)
        assert servers.succeed("GET", "key") == b"value"
