"""What all benchmarks share: the machine's description, and how a table gets into its page."""

import os
import platform
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).parent.parent


class NotInstalled(Exception):
    """A program to compare with is missing; the message says how to get it."""


def machine() -> str:
    """Describe this machine in one line."""
    return f"{os.cpu_count()} cores, {platform.machine()}, CPython {platform.python_version()}"


def version_of(*command: str) -> str:
    """Return the first version number that a command prints."""
    return str(re.findall(r"\d+\.\d+\.\d+", subprocess.check_output(command, text=True))[0])


def replace_between(begin: str, end: str, text: str, path: Path = Path("BENCHMARKS.md")) -> None:
    """Write ``text`` between two markers of a document."""
    before, _, rest = path.read_text(encoding="utf-8").partition(begin)
    _, found, after = rest.partition(end)
    if not found:  # the rest of the page would be lost
        raise LookupError(f"{path} has no {begin} with a following {end}")
    path.write_text(f"{before}{begin}\n{text}\n{end}{after}", encoding="utf-8")
