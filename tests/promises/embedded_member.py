"""One member of a replicated object, which any release with ``checked_raft`` can run.

Usage: ``python -m tests.promises.embedded_member APPLICATION MEMBER DIRECTORY PORT...``. The
application is ``catalogue``, or the commit of a release for its programs in ``corpus``. It prints
``done`` after each line of its input, exits with a traceback if that fails, and stops at the end of
the input.
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from checked_raft import Blocking
from tests.promises import embedded_application
from tests.promises.corpus import Corpus
from tests.promises.embedded_application import TIMERS, described, expected_after

PATIENCE_S = 120


class Catalogue:
    """The object of ``embedded_application``, with the methods of a ``Corpus``."""

    kind = embedded_application.Catalogue
    run_round = staticmethod(embedded_application.run_round)

    def check(self, member: Blocking, rounds: int) -> None:
        assert member.read(described) == described(expected_after(rounds))


def wait_for_agreement(member: Blocking) -> None:
    """Wait until a majority has the checksum of this copy; no peer may have reported another."""
    index, deadline = member.status().applied_index, time.monotonic() + PATIENCE_S
    while (status := member.status()).checked_index < index:
        assert not status.stopped, status
        assert time.monotonic() < deadline, status
        time.sleep(0.05)
    assert not any("in its field" in problem for problem in status.problems), status


def compact_with_waiter(member: Blocking) -> None:
    """Take a snapshot that has the holder of a lock, and a request that waits for it."""

    def wait() -> None:
        with member.lock("compact", timeout_s=PATIENCE_S):
            pass

    with ThreadPoolExecutor() as threads:
        with member.lock("compact", timeout_s=PATIENCE_S) as lease:
            waiter = threads.submit(wait)
            lease.sleep(0.2)
            member.compact()
        waiter.result()


def main(name: str, number: str, directory: str, *ports: str) -> None:
    application = Catalogue() if name == "catalogue" else Corpus(name)
    members = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    place = {"member": int(number), "members": members, "data_dir": directory}
    options = {**TIMERS, "request_timeout": PATIENCE_S}
    with Blocking(application.kind, **place, **options) as member:
        for line in sys.stdin:
            match line.split():
                case ["round", n]:
                    with member.lock("round", timeout_s=PATIENCE_S):
                        application.run_round(member, int(n))
                case ["verify", n]:
                    application.check(member, int(n))
                    wait_for_agreement(member)
                case ["compact"]:
                    compact_with_waiter(member)
                case _:
                    raise ValueError(line)
            print("done", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
