"""A test that hangs fails, shows where it was, and leaves no process behind."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.doc_runner import Command, shell
from tests.support.processes import ROOT, eventually

HANGS = """
import os, re, subprocess, time

def test_hangs():
    program = subprocess.Popen(["sleep", "600"], start_new_session=True).pid
    if not (fork := os.fork()):
        time.sleep(600)
    with open("pids", "w") as file:
        print(program, fork, file=file)
    re.match("(a*)*b", "a" * 100)
"""


def is_running(pid: str) -> bool:
    try:
        return Path("/proc", pid, "stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["0", "1"])
def test_a_hanging_test_fails_with_its_stack_and_leaves_no_process(workers, tmp_path) -> None:
    (tmp_path / "test_it.py").write_text(HANGS)
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", "--time-limit", "5"]
    done = subprocess.run(
        [*command, "--numprocesses", workers, "--max-worker-restart", "0"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 1
    assert 'test_it.py", line 10 in test_hangs' in done.stderr
    started = (tmp_path / "pids").read_text().split()
    eventually(lambda: not any(map(is_running, started)), "the processes of the test have ended")


def test_a_page_fails_if_its_shell_exits(tmp_path) -> None:
    with shell(tmp_path) as reader, pytest.raises(AssertionError, match="the shell has exited"):
        reader.check(Command("exit 1", ("OK",)))
