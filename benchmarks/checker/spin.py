"""``python -m benchmarks.checker.spin``: compare the checker with SPIN on the same models.

Both search every state, without reductions and on one core. A second table times ``--node``, which
SPIN has no counterpart of. ``--write`` puts both into BENCHMARKS.md.
"""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from benchmarks.checker.timed_run import run_checker
from benchmarks.common import machine, replace_between, version_of

HERE = Path(__file__).parent
BUILD = "gcc -O2 -DSAFETY -DNOREDUCE -DMEMLIM=8192 -o pan pan.c"
"""As SPIN's manual advises for safety properties; it stores states exactly."""
COLUMNS = "| model | states | search, s | whole command, s | MiB |", "|---|--:|--:|--:|--:|"


@dataclass(frozen=True, slots=True)
class Pair:
    """One model, for both checkers."""

    title: str
    model: str
    """The value of ``--model``, and further flags."""
    promela: Path
    macros: str
    depth: int = 300_000
    """The size of SPIN's stack, which must exceed the depth of its search."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """The result and the cost of one search."""

    states: int
    holds: bool
    search_s: float
    total_s: float
    """With Python's startup, or with the compilation of SPIN's verifier."""
    mebibytes: float


def election(servers: int, terms: int) -> Pair:
    model = f"benchmarks/checker/election.py:Election --set servers={servers} --set terms={terms}"
    title = f"Raft's elections, {servers} servers, {terms} terms"
    macros = f"-DSERVERS={servers} -DTERMS={terms}"
    return Pair(title, f"{model} --no-facts", HERE / "election.pml", macros, depth=10_000)


def ring(size: int) -> Pair:
    model = f"examples/ring_election.py:Ring --set ring=({','.join(map(str, range(size)))})"
    return Pair(f"ring election, {size} processes", model, HERE / "models.pml", f"-DRING={size}")


def token_ring(size: int) -> Pair:
    model = f"examples/token_ring.py:TokenRing --set stations={size}"
    return Pair(f"token ring, {size} stations", model, HERE / "models.pml", f"-DTOKEN={size}")


def filter_lock(size: int) -> Pair:
    model = f"examples/filter_lock.py:Filter --set threads={size}"
    title = f"filter lock, {size} threads"
    return Pair(title, model, HERE / "models.pml", f"-DFILTER={size}", depth=1_000_000)


PAIRS = (election(3, 2), ring(13), token_ring(13), filter_lock(5))
NODE = "--node examples/my_raft.py:MyNode --terms 2"


def run_ours(pair: Pair) -> Run:
    """Run ``model_check`` in a process of its own."""
    found = run_checker(f"--model {pair.model} --reduction none --no-goals", workers=1)
    return Run(
        states=found["states"],
        holds=found["result"] == "exhausted",
        search_s=found["seconds"],
        total_s=found["wall_seconds"],
        mebibytes=found["peak_memory_bytes"] / 2**20,
    )


def run_spin(pair: Pair, states: int) -> Run:
    """Build and run SPIN's verifier, with a hash table of one or two slots for each state."""
    with tempfile.TemporaryDirectory() as folder:
        began = time.monotonic()
        for command in ["spin", "-a", *pair.macros.split(), str(pair.promela)], BUILD.split():
            subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, check=True)
        built = time.monotonic()
        command = ["./pan", f"-m{pair.depth}", f"-w{states.bit_length()}"]
        output = subprocess.check_output(command, cwd=folder, text=True)
        ended = time.monotonic()
    (stored,) = re.findall(r"(\d+) states, stored", output)
    (memory,) = re.findall(r"([\d.]+)\s+total actual memory usage", output)
    return Run(
        states=int(stored),
        holds="errors: 0" in output and "search depth too small" not in output,
        search_s=ended - built,
        total_s=ended - began,
        mebibytes=float(memory),
    )


def row(pair: Pair, runs: int) -> str:
    """Return the medians of alternating runs. End the program unless the checkers agree."""
    ours, theirs = [], []
    for _ in range(runs):
        ours.append(run_ours(pair))
        theirs.append(run_spin(pair, ours[0].states))
    if {(run.states, run.holds) for run in (*ours, *theirs)} != {(ours[0].states, True)}:
        sys.exit(f"{pair.title}: the checkers do not agree: {ours[-1]}, {theirs[-1]}")
    cells = (
        " / ".join(format(median(getattr(r, name) for r in side), form) for side in (ours, theirs))
        for name, form in (("search_s", ".2f"), ("total_s", ".1f"), ("mebibytes", ".0f"))
    )
    return f"| {pair.title} | {ours[0].states:,} | {' | '.join(cells)} |"


def node_table(arguments: str, runs: int) -> str:
    """Return the medians of some searches of a node, with all reductions."""
    found = [run_checker(arguments, workers=1) for _ in range(runs)]
    search_s, total_s, memory = (
        median(run[name] for run in found)
        for name in ("seconds", "wall_seconds", "peak_memory_bytes")
    )
    cells = f"{found[0]['states']:,} | {search_s:.2f} | {total_s:.1f} | {memory / 2**20:.0f}"
    return "\n".join([*COLUMNS, f"| `{arguments}` | {cells} |"])


def main() -> None:
    """Print the tables, and save them with ``--write``."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.checker.spin", description=__doc__)
    parser.add_argument("--write", action="store_true", help="write the tables to BENCHMARKS.md")
    parser.add_argument("--runs", type=int, default=5, help="runs of each checker on each model")
    options = parser.parse_args()
    if not (shutil.which("spin") and shutil.which("gcc")):
        sys.exit("SPIN or gcc is not installed: apt-get install spin gcc")
    lines = [f"{machine()}, SPIN {version_of('spin', '-V')}\n", *COLUMNS]
    print(*lines, sep="\n", flush=True)
    for pair in PAIRS:
        lines.append(row(pair, options.runs))
        print(lines[-1], flush=True)
    print("", nodes := node_table(NODE, options.runs), sep="\n")
    if options.write:
        replace_between("<!-- begin: node -->", "<!-- end: node -->", nodes)
        replace_between("<!-- begin: spin -->", "<!-- end: spin -->", "\n".join(lines))


if __name__ == "__main__":
    main()
