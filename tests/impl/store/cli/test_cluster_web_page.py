"""The cluster's web page shows every node, and only that page can inject faults."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

from impl.store.cli.local_cluster_page import LocalPage


@pytest.fixture
def page():
    done = []
    # Nothing listens on port 1, which simulates a stopped node.
    with closing(LocalPage({1: 1, 2: 1}, {"stop": done.append})) as page:
        page.done = done
        yield page


def ask(page, method, path, **headers):
    with closing(HTTPConnection("127.0.0.1", page.server_port, timeout=30)) as connection:
        connection.request(method, path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_overview_lists_unreachable_nodes(page):
    status, text = ask(page, "GET", "/overview")
    found = json.loads(text)
    assert status == 200
    assert found["nodes"] == [{"member": 1, "faults": []}, {"member": 2, "faults": []}]
    assert found["controls"] == ["stop"]
    assert ask(page, "GET", "/")[0] == 200


def test_buttons_accept_only_same_origin_requests(page):
    own = page.url.rstrip("/")
    assert ask(page, "POST", "/nodes/2/stop", Origin=own)[0] == 200
    assert ask(page, "POST", "/nodes/2/stop")[0] == 403
    assert ask(page, "POST", "/nodes/2/stop", Origin="http://example.org")[0] == 403
    assert ask(page, "GET", "/", Host="example.org")[0] == 403
    assert ask(page, "POST", "/nodes/3/stop", Origin=own)[0] == 404
    assert ask(page, "POST", "/nodes/2/burn", Origin=own)[0] == 404
    assert page.done == [2]
    stopped = json.loads(ask(page, "GET", "/overview")[1])["nodes"][1]
    assert stopped["faults"] == ["stop"]
