"""Model-check basic Raft, each extension, and the pairs of extensions that interact.

Each row runs the checker in its own process, with every property, goal, fact and side condition,
and shows its progress. ``--write`` updates the rows that were run in docs/results/features.md and
keeps the others. ``--only TEXT`` runs only the rows whose command contains the text.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.checker import replace_between

BEGIN = "<!-- begin: python -m benchmarks.features --write -->"
END = "<!-- end: features -->"
HEADER = (
    "| `python -m model_check` ... | states | transitions | depth | s | MiB | ends |\n"
    "|---|---|---|---|---|---|---|"
)
DOCUMENT = Path("docs/results/features.md")
BASIC = (
    "--servers 3 --terms 2",
    "--servers 3 --terms 3",
    "--servers 3 --terms 4",
    "--servers 3 --terms 3 --log-length 3",
    "--servers 3 --terms 4 --log-length 1",
    "--servers 2 --terms 4 --log-length 3",
    "--servers 4 --terms 2 --log-length 1",
    "--servers 4 --terms 2",
    "--servers 4 --terms 3 --log-length 1",
    "--servers 5 --terms 1 --log-length 1",
    "--servers 5 --terms 2 --log-length 1",
)
ALONE = (
    "--servers 3 --terms 2 --log-length 3 --with membership",
    "--servers 4 --terms 2 --log-length 3 --with membership",
    "--servers 3 --terms 2 --log-length 3 --with learners",
    "--servers 3 --terms 2 --log-length 2 --with single-server",
    "--servers 3 --terms 2 --log-length 2 --with snapshot",
    "--servers 3 --terms 2 --log-length 2 --with parallel-write",
    "--servers 3 --terms 2 --log-length 2 --with pre-vote",
    "--servers 3 --terms 2 --log-length 2 --with transfer",
    "--servers 3 --terms 2 --log-length 2 --with reads",
    "--servers 3 --terms 2 --log-length 2 --with sessions",
    "--servers 3 --terms 2 --log-length 1 --with leases",
    "--servers 3 --terms 2 --log-length 2 --profile server",
    "--servers 3 --terms 3 --log-length 2 --profile server",
    "--servers 3 --terms 3 --log-length 3 --profile server",
)
PAIRS = (
    "--servers 3 --terms 2 --log-length 4 --with membership,snapshot",
    "--servers 3 --terms 3 --log-length 2 --with snapshot,parallel-write",
    "--servers 3 --terms 3 --log-length 3 --with membership,pre-vote",
    "--servers 3 --terms 2 --log-length 4 --with membership,transfer",
    "--servers 3 --terms 2 --log-length 2 --with reads,transfer",
    "--servers 3 --terms 3 --log-length 2 --with sessions,snapshot --commands 1",
    "--servers 3 --terms 3 --log-length 2 --with pre-vote,transfer",
    "--servers 3 --terms 2 --log-length 1 --with leases,transfer",
)
ROWS = (*BASIC, *ALONE, *PAIRS)


def measure(arguments: str, more: Sequence[str]) -> tuple[str, bool]:
    """Run one row; return its table line, and whether it passed with no refuted reduction."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "out.json"
        command = [sys.executable, "-m", "model_check", *arguments.split(), *more]
        done = subprocess.run(
            [*command, "--json", str(path)], check=False, stdout=subprocess.DEVNULL
        )
        found: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
    line = (
        f"| `{arguments}` | {found['states']:,} | {found['transitions']:,} | {found['depth']} "
        f"| {found['seconds']:.0f} | {found['peak_memory_bytes'] / 2**20:,.0f} "
        f"| {found['result']} |"
    )
    return line, done.returncode == 0 and not found["refuted_reductions"]


def known() -> dict[str, str]:
    """Return the document's current rows, keyed by their arguments."""
    _, _, rest = DOCUMENT.read_text(encoding="utf-8").partition(BEGIN)
    lines = [line for line in rest.partition(END)[0].splitlines() if line.startswith("| `--")]
    return {line.split("`")[1]: line for line in lines}


def main() -> int:
    """Print the rows, and save them with ``--write``; return 1 if any row fails."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.features")
    parser.add_argument("--write", action="store_true", help="write the rows to the page")
    parser.add_argument("--only", default="", metavar="TEXT", help="only commands with this text")
    parser.add_argument("--workers", metavar="N", help="processes (default: all cores)")
    options = parser.parse_args()
    more = ["--workers", options.workers] if options.workers else []
    rows = known()
    all_well = True
    print(HEADER, flush=True)
    for arguments in (a for a in ROWS if options.only in a):
        print(f"\n{arguments}", file=sys.stderr)
        rows[arguments], is_well = measure(arguments, more)
        all_well &= is_well
        print(rows[arguments], flush=True)
        if options.write:
            table = [rows[a] for a in ROWS if a in rows]
            replace_between(BEGIN, END, "\n".join((HEADER, *table)), DOCUMENT)
    return 0 if all_well else 1


if __name__ == "__main__":
    sys.exit(main())
