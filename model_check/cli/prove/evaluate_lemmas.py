"""``python -m model_check prove --states``: evaluate the lemmas in states of ``spec``."""

import time

from model_check.raft.bounds.flags import parse_setup
from model_check.raft.bounds.setup import Setup
from model_check.raft.proof.refinement.abstraction import NotRefined
from model_check.raft.proof.refinement.lemmas_on_concrete_runs import Counts, LemmaBroken, Runs
from model_check.reporting.exit_codes import EXIT_OK, EXIT_VIOLATED

EXHAUSTED = (
    "--servers 2 --terms 1 --log-length 2",
    "--servers 2 --terms 2 --log-length 1",
    "--servers 3 --terms 1 --log-length 0",
    "--servers 2 --terms 2 --log-length 3 --with membership",
    "--servers 2 --terms 1 --log-length 2 --with snapshot --snapshots 2",
    "--servers 2 --terms 1 --log-length 1 --with reads",
)
WALKED = (
    "--servers 3 --terms 3 --log-length 3",
    "--servers 5 --terms 4 --log-length 4",
    "--servers 3 --terms 3 --log-length 5 --with membership --config-changes 2",
    "--servers 4 --terms 3 --log-length 4 --with membership",
    "--servers 3 --terms 3 --log-length 3 --with snapshot --snapshots 2",
    "--servers 3 --terms 3 --log-length 3 --with reads --rounds 2",
    "--servers 3 --terms 3 --log-length 4 --with membership,snapshot,reads "
    "--snapshots 2 --rounds 2",
)
WALKS, WALK_LENGTH = 20, 300


def run_states(seed: int) -> int:
    """Evaluate every lemma in unreduced states of small clusters, and print the table."""
    of = "servers / terms / log / changes / snapshots / rounds"
    print(f"| {of} | coverage | states | steps | lemma evaluations | s |")
    print("|---|---|---|---|---|---|")
    try:
        for flags in EXHAUSTED:
            setup, started = parse_setup(flags), time.process_time()
            _print_row(setup, "all unreduced states", Runs(setup).exhaust(), started)
        for flags in WALKED:
            setup, started = parse_setup(f"{flags} --profile server"), time.process_time()
            runs = Runs(setup)
            for walk in range(WALKS):
                runs.walk(WALK_LENGTH, seed + walk)
            which = f"{WALKS} random walks of {WALK_LENGTH} steps"
            _print_row(setup, which, runs.counts, started)
    except (NotRefined, LemmaBroken) as error:
        print(f"refuted: {error}")
        return EXIT_VIOLATED
    return EXIT_OK


def _print_row(setup: Setup, which: str, counts: Counts, started: float) -> None:
    changes = setup.membership.changes if setup.membership else 0
    snapshots = setup.snapshots.count if setup.snapshots else 0
    rounds = setup.clients.rounds if setup.clients else 0
    sizes = (setup.servers, setup.terms, setup.log_length, changes, snapshots, rounds)
    print(
        f"| {' / '.join(map(str, sizes))} | {which} | {counts.states:,} "
        f"| {counts.transitions:,} | {counts.evaluations:,} "
        f"| {time.process_time() - started:.0f} |",
        flush=True,
    )
