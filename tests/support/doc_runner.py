"""Run the commands of a page as a reader would, and compare what they print.

They stand in fenced blocks of the language ``console``, after ``$ `` and, where they go on, ``> ``.
In promised output ``...`` stands for anything in a line, and alone in a line for any lines.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parent.parent.parent
MARK = "--- done ---"
ONLY_READS = tuple(f"python -m impl {name} " for name in ("status", "get", "member list"))
PATIENCE_S = 120.0


@dataclass(frozen=True, slots=True)
class Command:
    """One command of a page, and the output that is promised."""

    text: str
    output: tuple[str, ...]


def blocks(page: Path, language: str) -> list[str]:
    """The fenced blocks of a page that are in this language."""
    text = page.read_text(encoding="utf-8")
    found = re.findall(r"^```([^\n]*)\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    return [block for written_in, block in found if written_in == language]


def commands(page: Path, language: str = "console") -> Iterator[Command]:
    """The commands in the blocks of this language."""
    for block in blocks(page, language):
        for chunk in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
            lines = chunk.splitlines()
            more = [line for line in lines[1:] if line.startswith("> ")]
            text = "\n".join([lines[0], *(line.removeprefix("> ") for line in more)])
            yield Command(text, tuple(lines[1 + len(more) :]))


def fits(promised: Sequence[str], printed: Sequence[str]) -> bool:
    """Is the output as promised?"""
    patterns = [
        r"(?:.*\n)*?" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + r"\n"
        for line in promised
    ]
    text = "".join(f"{line}\n" for line in printed)
    return re.fullmatch("".join(patterns), text) is not None


@contextmanager
def shell(directory: Path) -> Iterator[Shell]:
    """A shell in this directory, in which ``python`` and ``raftctl`` are those of this project."""
    programs = directory / "bin"
    programs.mkdir()
    script = "import sys; from impl.__main__ import main; sys.argv[0] = 'raftctl'; main()"
    for name, more in (("python", ""), ("raftctl", f'-c "{script}"')):
        program = programs / name
        program.write_text(f'#!/bin/sh\nexec "{sys.executable}" {more} "$@"\n')
        program.chmod(0o755)
    environment = {
        **os.environ,
        "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
    }
    process = subprocess.Popen(
        ["bash"],
        cwd=directory,
        env=environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
        start_new_session=True,
    )
    try:
        yield Shell(process)
    finally:
        os.killpg(process.pid, 9)
        process.communicate()


@dataclass(frozen=True, slots=True)
class Shell:
    """Commands are typed into it one after the other."""

    process: subprocess.Popen[str]

    def check(self, command: Command) -> None:
        """Run one, and compare what it prints. Nodes may need a while until all of them answer."""
        printed, until = self.run(command), time.monotonic() + PATIENCE_S
        while not fits(command.output, printed):
            can_wait = command.text.startswith(ONLY_READS) and time.monotonic() < until
            assert can_wait, "\n".join([command.text, *printed])
            time.sleep(0.2)
            printed = self.run(command)

    def run(self, command: Command) -> list[str]:
        """The lines that a command prints."""
        typed, shown = self.process.stdin, self.process.stdout
        assert typed is not None
        assert shown is not None
        typed.write(f"{command.text}\necho '{MARK}'\n")
        typed.flush()
        return [line.rstrip("\n") for line in iter(shown.readline, f"{MARK}\n")]
