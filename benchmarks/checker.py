"""``python -m benchmarks.checker``: time the checker on this machine, print a Markdown table.

Each row runs the command line in its own process, with every property, fact and side
condition. ``--write`` puts the table into BENCHMARKS.md.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

BEGIN, END = "<!-- begin: make bench -->", "<!-- end: make bench -->"
HEADER = (
    "| run | workers | states | transitions | depth | s | CPU s | states/CPU s | bytes/state "
    "| spec evaluations | MiB |\n"
    "|---|---|---|---|---|---|---|---|---|---|---|"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One table row: the command-line arguments, and how many times to run them."""

    arguments: str
    runs: int = 3
    all_cores_only: bool = False


ROWS = (
    Row(arguments="--servers 3 --terms 3"),
    Row(arguments="--servers 3 --terms 2"),
    Row(arguments="--servers 3 --terms 4 --log-length 1", runs=1, all_cores_only=True),
    Row(arguments="--servers 4 --terms 3 --log-length 1", runs=1, all_cores_only=True),
    Row(arguments="--servers 4 --terms 2", runs=1, all_cores_only=True),
    Row(arguments="--servers 5 --terms 2 --log-length 1", runs=1),
    Row(arguments="--servers 3 --terms 1 --reduction none --no-facts", runs=1),
)


def measure_phases() -> str:
    """Return a table of the time that the first row spends in each phase, using all cores."""
    found = _run_once(ROWS[0], os.cpu_count() or 1)
    spent: dict[str, float] = found["seconds_spent"]
    spent["the rest"] = found["seconds"] - sum(spent.values())
    most_first = sorted(spent.items(), key=lambda item: -item[1])
    lines = [f"| {on} | {seconds:.1f} |" for on, seconds in most_first]
    return "\n".join([f"\n| `{ROWS[0].arguments}` | s |", "|---|---|", *lines])


def measure(row: Row, workers: int) -> str:
    """Run a row, and return its table line with the medians."""
    found = [_run_once(row, workers) for _ in range(row.runs)]
    first = found[0]
    seconds = statistics.median(f["seconds"] for f in found)
    cpu_seconds = statistics.median(f["cpu_seconds"] for f in found)
    memory = statistics.median(f["peak_memory_bytes"] for f in found)
    return (
        f"| `{row.arguments}` | {workers} | {first['states']:,} | {first['transitions']:,} "
        f"| {first['depth']} | {seconds:.1f} | {cpu_seconds:.1f} "
        f"| {first['states'] / cpu_seconds:,.0f} | {first['bytes_per_state']:.1f} "
        f"| {first['spec_evaluations']:,} | {memory / 2**20:,.0f} |"
    )


def measure_start() -> str:
    """Time the first row including process startup, and return the result as a sentence."""
    began = time.monotonic()
    subprocess.run(
        [sys.executable, "-m", "model_check", *ROWS[0].arguments.split(), "--quiet"],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    seconds = time.monotonic() - began
    return f"\n`{ROWS[0].arguments}` from the shell takes {seconds:.1f} s."


def _run_once(row: Row, workers: int) -> dict[str, Any]:
    """Run the checker; return its JSON result with the CPU time of the whole process."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "out.json"
        command = [sys.executable, "-m", "model_check", *row.arguments.split(), "--quiet"]
        command += ["--workers", str(workers), "--json", str(path)]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode:
            raise subprocess.CalledProcessError(process.returncode, command)
        found: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
        return {**found, "cpu_seconds": usage.ru_utime + usage.ru_stime}


def machine() -> str:
    """Describe this machine in one line."""
    return f"{os.cpu_count()} cores, {platform.machine()}, CPython {platform.python_version()}"


def replace_between(begin: str, end: str, text: str, path: Path = Path("BENCHMARKS.md")) -> None:
    """Write ``text`` between two markers of a document."""
    before, _, rest = path.read_text(encoding="utf-8").partition(begin)
    after = rest.partition(end)[2]
    path.write_text(f"{before}{begin}\n{text}\n{end}{after}", encoding="utf-8")


def main() -> None:
    """Print the table; with ``--write``, put it into BENCHMARKS.md."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.checker", description=__doc__)
    parser.add_argument("--write", action="store_true", help="write the table to BENCHMARKS.md")
    parser.add_argument("--quick", action="store_true", help="only the first two rows, once")
    options = parser.parse_args()
    rows = [Row(arguments=r.arguments, runs=1) for r in ROWS[:2]] if options.quick else ROWS
    cores = os.cpu_count() or 1
    lines = [f"{machine()}\n", HEADER]
    print("\n".join(lines), flush=True)
    for row in rows:
        for workers in [cores] if row.all_cores_only else sorted({1, cores}):
            lines.append(measure(row, workers))
            print(lines[-1], flush=True)
    for more in (measure_phases, measure_start):
        lines.append(more())
        print(lines[-1], flush=True)
    if options.write:
        replace_between(BEGIN, END, "\n".join(lines))


if __name__ == "__main__":
    main()
