"""One member of a replicated ``Catalogue``, which any release with ``checked_raft`` can run.

Usage: ``python -m tests.promises.embedded_member MEMBER DIRECTORY PORT PORT PORT``. It prints
``done`` after each line of its input, exits with a traceback if that fails, and stops at the end of
the input.
"""

from __future__ import annotations

import sys
import time

from checked_raft import Blocking
from tests.promises.embedded_application import (
    TIMERS,
    Catalogue,
    described,
    expected_after,
    run_round,
)

PATIENCE_S = 120


def verify(member: Blocking[Catalogue], rounds: int) -> None:
    """Check this copy of the object, and wait until a majority has agreed on its checksum."""
    assert member.read(described) == described(expected_after(rounds))
    index, deadline = member.status().applied_index, time.monotonic() + PATIENCE_S
    while (status := member.status()).checked_index < index:
        assert not status.stopped, status
        assert time.monotonic() < deadline, status
        time.sleep(0.05)


def main(number: str, directory: str, *ports: str) -> None:
    members = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    place = {"member": int(number), "members": members, "data_dir": directory}
    with Blocking(Catalogue, **place, **TIMERS, request_timeout=PATIENCE_S) as member:
        for line in sys.stdin:
            match line.split():
                case ["round", n]:
                    with member.lock("round", timeout_s=PATIENCE_S):
                        run_round(member, int(n))
                case ["verify", n]:
                    verify(member, int(n))
                case ["compact"]:
                    member.compact()
                case _:
                    raise ValueError(line)
            print("done", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
