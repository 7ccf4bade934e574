"""The tests of real processes run one at a time, beside tests that keep the cores busy."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

GROUP = """
import pytest

@pytest.mark.xdist_group("processes")
@pytest.mark.parametrize("number", range(4))
def test(number): pass
"""


@pytest.mark.slow
def test_one_worker_runs_all_tests_of_a_group(tmp_path) -> None:
    """With pytest 9.2, pytest-xdist 3.8 silently ignores groups."""
    (tmp_path / "test_group.py").write_text(GROUP)
    command = [sys.executable, "-m", "pytest", "-v", "-n", "2", "--dist", "loadgroup"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert len({*re.findall(r"\[(gw\d)\] .*PASSED", done.stdout)}) == 1, done.stdout
