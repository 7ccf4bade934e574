"""``make check-all`` repeats a check if, and only if, what it reads has changed since its start."""

import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.processes import ROOT

pytestmark = pytest.mark.slow

PRINT_READ_FILES = """
import sys
opened = []
sys.addaudithook(lambda event, details: event == "open" and opened.append(details[0]))
from model_check.cli.command_line import main
main(sys.argv[1:])
print(*opened, *(getattr(m, "__file__", "") for m in [*sys.modules.values()]), sep="\\n")
"""


@pytest.fixture
def checks(tmp_path):
    """Return a function that makes one stamp, with a shell script in the place of Python."""
    ignored = shutil.ignore_patterns(".*", "build", "__pycache__", "*.gz")
    shutil.copytree(ROOT, tmp_path, ignore=ignored, dirs_exist_ok=True)

    def make(script="", *flags):
        (tmp_path / "stub").write_text(f"echo has run\n{script}\n")
        command = ["make", "VENV=none", "-o", "none/with-test", "RUN=sh stub", *flags]
        done = subprocess.run(
            [*command, "build/checked/five-servers"], cwd=tmp_path, capture_output=True, text=True
        )
        return "has run" in done.stdout

    return make


def test_a_check_is_repeated_after_an_edit_while_it_ran(checks):
    assert checks("sleep 0.1; touch spec/raft.py; sleep 0.1")
    assert checks()
    assert not checks()


def test_a_check_is_not_repeated_for_what_it_does_not_read(checks, tmp_path):
    assert checks()
    time.sleep(0.1)  # the clock of file times is coarse
    for file in "tests/support/old_version.py", "model_check/raft/proof/prover.py", "README.md":
        (tmp_path / file).touch()
    assert not checks()


def test_a_failure_and_a_dry_run_leave_no_stamp(checks):
    assert checks("exit 1")
    assert not checks("", "--dry-run")
    assert checks()


def test_a_stamp_has_the_cpu_time_of_its_check(checks, tmp_path):
    checks(f"'{sys.executable}' -c 'import time\nwhile time.process_time() < 1: pass'; sleep 2")
    assert re.fullmatch("[12] CPU seconds\n", (tmp_path / "build/checked/five-servers").read_text())


@pytest.mark.parametrize(
    ("stamp", "command"),
    [
        ("features", "--servers 2 --terms 1 --with snapshot --workers 1"),
        ("refinement", "--servers 2 --terms 1 --refinement --workers 1"),
        ("proofs", "prove --sessions"),
        ("edits", "--variant --max-seconds 0.5 --workers 1"),
    ],
)
def test_a_stamp_depends_on_all_that_a_small_run_of_its_command_reads(stamp, command):
    def output(*words):
        return subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=True).stdout

    rules = output("make", "--print-data-base", "--dry-run", "help")
    (listed,) = re.findall(rf"^build/checked/{stamp}: (.*)", rules, re.MULTILINE)
    lines = output(sys.executable, "-c", PRINT_READ_FILES, *command.split()).splitlines()
    files = [Path(line).resolve() for line in lines if line.startswith("/")]
    read = {str(f.relative_to(ROOT)) for f in files if f.is_relative_to(ROOT) and f.is_file()}
    sources = {file for file in read if not re.search(r"^\.|__pycache__|/built/", file)}
    assert "spec/raft.py" in sources
    assert sources - {*listed.split()} == set()
