"""Find edits of the code that a proof replaces by an assumption, by its recorded digests."""

from collections.abc import Iterator, Mapping
from pathlib import Path

from model_check.raft.digests import read_record, write_record
from model_check.raft.mutants import Mutant
from model_check.raft.proof.symbolic.coverage.sources import digest
from model_check.raft.proof.symbolic.scope import NOT_EXECUTED

RECORD = Path(__file__).with_suffix(".txt")


def digests_of_rules(mutant: Mutant | None = None) -> dict[str, str]:
    """Return the digests of what the proof of the rules replaces, by name."""
    return {name: digest(name, mutant) for name in NOT_EXECUTED}


def gaps_in(digests: Mapping[str, str], limits_file: str) -> Iterator[str]:
    """Yield a gap for each digest that is not the recorded one."""
    recorded = read_record(RECORD)
    for name, found in digests.items():
        if found != recorded.get(name):
            yield (
                f"{name} has changed, and is not executed: if {limits_file} still describes it, "
                "run python -m model_check.raft.record replaced"
            )


def record(digests: Mapping[str, str]) -> None:
    write_record(RECORD, digests)
