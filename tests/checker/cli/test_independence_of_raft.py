"""A command that is given a user's model loads nothing of Raft."""

import subprocess
import sys

import pytest

from model_check.cli.command_line import main
from tests.support.doc_runner import ROOT

MODEL = "examples/two_phase_commit.py"
PROGRAM = """
import sys
from pathlib import Path
from model_check import rerun
from model_check.cli.command_line import main
from model_check.explorer.server import PageServer

model, folder = sys.argv[1:]
assert main(["--model", model, "--details", "--json", f"{folder}/result.json"]) == 0
assert main([f"--model={model}", "--workers", "1", "--trace", f"{folder}/trace.html"]) == 0
assert main(["simulate", "--model", model, "--runs", "1"]) == 0
Path(folder, "log.jsonl").touch()
main(["replay", "--model", model, f"{folder}/log.jsonl"])
PageServer.serve_forever = PageServer.server_close
assert main(["explore", "--model", model, "--no-browser"]) == 0
assert not rerun(f"--model {model}", [])
print(*sys.modules)
"""


def test_no_command_loads_raft_for_another_model(tmp_path) -> None:
    command = [sys.executable, "-c", PROGRAM, MODEL, str(tmp_path)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    loaded = done.stdout.splitlines()[-1].split()
    assert {"model_check.core.search", "model_check.runs.json_log"} <= set(loaded)
    assert [name for name in loaded if {"spec", "raft"} & set(name.split("."))] == []


@pytest.mark.parametrize("command", [[], ["simulate"], ["explore", "--no-browser"]], ids=str)
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--servers 3", "--servers applies only to Raft, not to --model"),
        ("--with=reads", "--with applies only to Raft, not to --model"),
        ("--mutant B01", "--mutant applies only to Raft, not to --model"),
        ("--server=3", "unrecognized arguments: --server=3"),
    ],
)
def test_a_flag_of_raft_is_told_from_an_unknown_one(command, words, message, capsys) -> None:
    assert main([*command, *words.split(), "--model", str(ROOT / MODEL)]) == 2
    assert message in capsys.readouterr().err
