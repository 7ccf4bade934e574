"""The operations guide is true: its commands are run, and print what it says."""

from __future__ import annotations

import re
import secrets
import shutil
from functools import partial
from pathlib import Path

import pytest

from impl.cli.local_cluster import is_free
from tests.support.doc_runner import ROOT, Command, commands, shell
from tests.support.processes import PORTS

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

PORT = re.compile(r"\b79(?=[0-2][\d$])")
"""The page's nodes listen on 7901 to 7924."""


def free_hundred() -> str:
    """What such ports may begin with instead, so that nobody else listens there."""
    while True:
        found = secrets.choice(range(PORTS.start // 100, PORTS.stop // 100))
        if all(map(is_free, range(100 * found, 100 * found + 30))):
            return str(found)


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed")
def test_every_command_prints_what_the_guide_says(tmp_path: Path) -> None:
    moved = partial(PORT.sub, free_hundred())
    with shell(tmp_path) as reader:
        for command in commands(ROOT / "docs" / "operations.md"):
            reader.check(Command(moved(command.text), tuple(map(moved, command.output))))
