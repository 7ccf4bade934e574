"""Ordinary habits work, and a missing or hidden package gets one line with the remedy."""

import subprocess
import sys
import sysconfig

import pytest

from tests.support.processes import ROOT


def python(*words, cwd=ROOT, path=ROOT):
    command, given = [sys.executable, *words], {"PYTHONPATH": str(path)}
    return subprocess.run(command, cwd=cwd, env=given, capture_output=True, text=True)


@pytest.mark.parametrize("module", ["model_check", "impl", "impl.testing"])
def test_a_bare_clone_says_what_to_install(module):
    (line,) = python("-S", "-m", module).stderr.splitlines()
    assert "pip install" in line
    assert "checked-raft" not in line


@pytest.mark.parametrize("package", ["spec", "impl"])
def test_the_checker_names_a_users_package_that_hides_its_own(package, tmp_path):
    (tmp_path / package).mkdir()
    (tmp_path / package / "__init__.py").touch()
    path = f"{ROOT}:{sysconfig.get_path('purelib')}"  # without the finder of an editable install
    done = python("-S", "-m", "model_check", cwd=tmp_path, path=path)
    assert (done.returncode, "hides the checker's package" in done.stderr) == (2, True)


@pytest.mark.slow
@pytest.mark.parametrize("module", ["model_check.small", "impl.small", "impl.testing"])
def test_a_command_takes_the_short_flag_for_help(module):
    assert python("-m", module, "-h").returncode == 0


@pytest.mark.slow
def test_pytest_needs_no_xdist():
    done = python("-m", "pytest", "-p", "no:xdist", "tests/spec/paper/test_s8_clients.py")
    assert done.returncode == 0, done.stdout
