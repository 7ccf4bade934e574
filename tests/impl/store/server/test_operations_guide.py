"""The commands of the operations guide run in order, and print the documented output."""

import re
import secrets
import shutil
from functools import partial
from pathlib import Path

import pytest

from impl.store.cli.local_cluster import is_free
from tests.support.doc_runner import ROOT, Command, commands, save_programs, shell
from tests.support.processes import PORTS

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

PORT = re.compile(r"\b79(?=[0-2][\d$])")
"""The page's nodes listen on 7901 to 7924."""


def free_port_prefix() -> str:
    """Return the leading digits of a free port range, to replace the page's 79."""
    while True:
        found = secrets.choice(range(PORTS.start // 100, PORTS.stop // 100))
        if all(map(is_free, range(100 * found, 100 * found + 30))):
            return str(found)


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed")
def test_every_command_prints_the_documented_output(tmp_path: Path) -> None:
    save_programs(ROOT / "docs/store/operations.md", tmp_path)
    moved = partial(PORT.sub, free_port_prefix())
    with shell(tmp_path) as reader:
        for command in commands(ROOT / "docs/store/operations.md"):
            reader.check(Command(moved(command.text), tuple(map(moved, command.output))))


def test_the_documented_line_enables_bash_completion(tmp_path: Path) -> None:
    (enable,) = (c for c in commands(ROOT / "docs/store/operations.md") if "_COMPLETE" in c.text)
    complete = "COMP_WORDS=(raftctl member re) COMP_CWORD=2; _raftctl_completion raftctl"
    with shell(tmp_path) as reader:
        reader.check(enable)
        reader.check(Command(f"{complete}; echo ${{COMPREPLY[*]}}", ("remove replace",)))
