"""``python -m model_check.raft.record``: record the digests of code that a person has reviewed.

Each record says that an argument which no program checks still covers some code. So each is written
only by its name.
"""

import argparse

from model_check.raft.model import forgotten_fields
from model_check.raft.proof.symbolic.coverage import replaced, reviewed


def _record_replaced() -> None:
    from model_check.raft.proof.sessions.at_most_once import replaced_digests  # imports z3

    replaced.record(replaced.digests_of_rules() | replaced_digests())


RECORDS = {
    "edits": (reviewed.record, "the edits of spec that no proof reads"),
    "replaced": (_record_replaced, "the code that the proofs replace by what their limits state"),
    "reductions": (forgotten_fields.record, "the code that may read what a reduction forgets"),
}


def main() -> None:
    """Write the records that the command line names."""
    parser = argparse.ArgumentParser(
        "python -m model_check.raft.record", description="Record code that you have reviewed."
    )
    meanings = "; ".join(f"{name}: {meaning}" for name, (_, meaning) in RECORDS.items())
    parser.add_argument("record", nargs="+", choices=RECORDS, help=meanings)
    for name in parser.parse_args().record:
        write, _ = RECORDS[name]
        write()


if __name__ == "__main__":
    main()
