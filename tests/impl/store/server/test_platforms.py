"""Platform differences, simulated: macOS, Windows, and a Python that is too old."""

import errno
import fcntl
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from impl.consensus.storage.files import sync
from tests.support.doc_runner import ROOT


@pytest.mark.parametrize(
    ("error", "expected"), [(0, ["full"]), (errno.ENOTSUP, ["full", "fsync"]), (errno.EIO, None)]
)
def test_full_fsync_is_used_where_it_exists(monkeypatch, error: int, expected) -> None:
    calls = []

    def full_fsync(descriptor: int, command: int) -> None:
        calls.append("full" if command == 51 else command)
        if error:
            raise OSError(error, os.strerror(error))

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full_fsync)
    monkeypatch.setattr(os, "fsync", lambda descriptor: calls.append("fsync"))
    if expected is None:
        with pytest.raises(OSError, match="Input/output"):
            sync(1)
    else:
        sync(1)
        assert calls == expected


def test_storage_calls_fsync_in_one_place() -> None:
    callers = [p.name for p in ROOT.glob("impl/**/*.py") if "os.fsync(" in p.read_text("utf-8")]
    assert callers == ["files.py"]


def run_module(prelude: str, module: str) -> subprocess.CompletedProcess[str]:
    program = f"import runpy, sys\n{prelude}\nrunpy.run_module('{module}', run_name='__main__')"
    command = [sys.executable, "-c", program]
    return subprocess.run(command, cwd=ROOT, input="", capture_output=True, encoding="latin-1")


def test_scripts_run_where_the_address_space_cannot_be_limited() -> None:
    prelude = "import resource\nresource.setrlimit = lambda *_: int('refused')"
    done = run_module(prelude, "impl.store.scripting.lua")
    assert (done.returncode, done.stderr) == (0, "")


def test_windows_gets_a_one_line_error() -> None:
    done = run_module("sys.modules['resource'] = None", "impl")
    assert done.stderr == "raftctl runs on Linux and macOS; on Windows, use WSL\n"


@pytest.mark.skipif(not shutil.which("make"), reason="make is missing")
def test_make_names_an_old_python_and_replaces_its_environment(tmp_path: Path) -> None:
    old = tmp_path / "bin" / "python"
    old.parent.mkdir()
    old.symlink_to(shutil.which("false"))  # it fails the check of the version

    def make(python: object) -> subprocess.CompletedProcess[str]:
        command = ["make", "-n", "check", f"PYTHON={python}", f"VENV={tmp_path}"]
        clean = {"PATH": os.environ["PATH"]}
        return subprocess.run(command, cwd=ROOT, env=clean, capture_output=True, text=True)

    refused = make(old)
    (line,) = (refused.stdout + refused.stderr).splitlines()
    assert refused.returncode
    assert "Python 3.14 or later is needed" in line
    assert f"-m venv --clear {tmp_path}" in make(sys.executable).stdout
