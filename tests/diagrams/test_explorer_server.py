"""The explorer's HTTP server: a URL determines the state, and cross-origin requests fail."""

from __future__ import annotations

import json
from http.client import HTTPConnection
from threading import Thread
from urllib.parse import urlencode

import pytest

from model_check.cli.explore import begin_run, explorer_of, flags
from model_check.cli.model_imports import is_edited
from model_check.core.errors import ModelError
from model_check.explorer.server import Explorer, PageServer, ReloadingExplorer
from tests.impl.consensus.test_trace_validation import record_run
from tests.support.doc_runner import ROOT


@pytest.fixture(scope="module")
def server():
    server = PageServer(Explorer(begin_run, "--servers 3 --terms 2"))
    thread = Thread(target=server.serve_forever)
    thread.start()
    yield server
    server.shutdown()
    thread.join()
    server.server_close()


def get(server, path, **headers):
    connection = HTTPConnection("127.0.0.1", server.server_port, timeout=60)
    connection.request("GET", path, headers=headers)
    response = connection.getresponse()
    text = response.read().decode()
    connection.close()
    return response.status, text


def run(server, **query):
    status, text = get(server, f"/run?{urlencode(query)}")
    assert status == 200, text
    return json.loads(text)


def number_of(found, label, source=None):
    return next(
        number
        for number, choice in enumerate(found["choices"])
        if choice["label"].startswith(label) and choice["source"] == source
    )


def test_a_leader_is_elected_in_three_steps(server):
    found, path = run(server), []
    for label, source in (
        ("election timeout", None),
        ("RequestVote", "S1"),
        ("vote granted", "S2"),
    ):
        path.append(number_of(found, label, source))
        found = run(server, setup=found["setup"], path=".".join(map(str, path)))
    assert found["looks"][found["states"][-1][0]]["title"] == "leader, term 1"
    assert found["violated"] == []
    assert run(server, setup=found["setup"], path=found["path"]) == found
    with_faults = run(server, setup=found["setup"], path=f"x0-1.{found['path']}.x2")
    assert with_faults == {**found, "path": with_faults["path"]}, "only the page interprets faults"


def test_response_names_the_violated_property(server):
    found = run(server, scenario="forgotten-vote")
    assert run(server, story="forgotten-vote") == found, "links of earlier releases still work"
    assert "Election Safety (election_safety)" in {prop["title"] for prop in found["violated"]}
    assert len(found["notes"]) == len(found["steps"])


@pytest.mark.parametrize(
    "query",
    [{"path": "999"}, {"path": "x"}, {"path": "0", "setup": "--terms x"}, {"scenario": "no"}],
)
def test_invalid_url_is_rejected_with_one_line(server, query):
    status, text = get(server, f"/run?{urlencode(query)}")
    assert status == 400
    assert text
    assert len(text.splitlines()) == 1


def test_url_cannot_load_a_model_file(server):
    status, text = get(server, f"/run?{urlencode({'path': '', 'setup': '--model x.py:X'})}")
    assert status == 400
    assert "--model" in text


def test_cross_origin_requests_are_rejected(server):
    assert get(server, "/", Host="example.org")[0] == 403
    assert get(server, "/run", Origin="http://example.org")[0] == 403
    assert get(server, "/", Origin=server.url.rstrip("/"))[0] == 200
    assert get(server, "/other")[0] == 404


@pytest.mark.parametrize("kind", ["model", "records"])
def test_user_models_and_recorded_runs_can_be_continued(tmp_path, kind):
    """The built-in scenarios are not offered for a user's model or for recorded steps."""
    record_run(tmp_path)
    arguments = [str(tmp_path)] if kind == "records" else ["--model", "examples/paxos.py:Paxos"]
    explorer = explorer_of(flags().parse_args(arguments), "")
    assert not explorer.scenarios
    before = len(explorer.answer({})["steps"])
    for path in ("0", "0.0"):
        found = explorer.answer({"setup": "", "path": path})
        assert len(found["steps"]) == before + path.count("0")


def test_an_edited_model_is_loaded_again(tmp_path):
    file = tmp_path / "model.py"
    rules = (ROOT / "examples" / "ring_election.py").read_text()
    file.write_text(rules)
    options = flags().parse_args(["--model", f"{file}:Ring"])
    page = ReloadingExplorer(is_edited, lambda: explorer_of(options, ""))
    assert {choice["label"] for choice in page.answer({})["choices"]} == {"begin"}
    file.write_text(rules.replace('return ["begin"]', 'return ["start it"]'))
    assert {choice["label"] for choice in page.answer({})["choices"]} == {"start it"}
    file.write_text("class Ring")
    with pytest.raises(ModelError, match="SyntaxError"):
        page.answer({})
