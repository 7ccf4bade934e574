"""The soak test finds bugs, and saves its histories for other tools to read."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from impl.testing.linearizability.requests import Words
from tests.soak.clients import History
from tests.soak.history_files_and_watcher import load, save
from tests.support.plain_client import NotExecuted, UnknownOutcome
from tests.support.processes import ROOT


def test_soak_history_round_trips_through_a_file(tmp_path: Path) -> None:
    answers = [b"1,", 3, None, UnknownOutcome(), NotExecuted()]

    async def ask(words: Words) -> object:
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    history = History()
    for words in ((b"GET", b"a"), (b"APPEND", b"a", b"2,"), (b"GET", b"b"), *[(b"INCR", b"a")] * 2):
        try:
            asyncio.run(history.add(words, ask))
        except UnknownOutcome, NotExecuted:
            continue
    operations = history.take()
    save(operations, tmp_path / "history")
    found = load(tmp_path / "history")
    assert [(o.words, o.invoked, o.result, o.returned) for o in found] == [
        (o.words, o.invoked, o.result, o.returned) for o in operations[:-1]
    ]


SYMPTOMS = {
    "entry-applied-twice": ["are not linearizable"],
    "any-node-reads-locally": ["are not linearizable"],
    "write-counts-before-it-begins": [
        "has lost entries",
        "lacks acknowledged writes",
        "are not linearizable",
    ],
}


@pytest.mark.long
@pytest.mark.parametrize("mutant", SYMPTOMS)
def test_the_soak_run_kills_a_mutant_server(mutant: str) -> None:
    command = [sys.executable, "-m", "tests.soak", "--minutes", "10"]
    command += ["--seed", "3", "--mutant", mutant]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert found.returncode == 1
    assert any(symptom in found.stderr for symptom in SYMPTOMS[mutant]), found.stderr


def test_the_soak_on_separate_hosts_says_what_it_needs(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.soak", "--hosts"]
    done = subprocess.run(
        command, cwd=ROOT, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False
    )
    (line,) = done.stderr.splitlines()
    assert done.returncode == 1
    assert line.startswith("--hosts needs ")
