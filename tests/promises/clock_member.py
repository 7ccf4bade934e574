"""One member whose commands store ``now()``, which any release with ``checked_raft`` can run.

Its arguments are those of ``embedded_member``. Its wall clock is an hour ahead while the folder of
the data directories has a file ``an hour later``.
"""

import logging
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

from checked_raft import Blocking, command, now
from tests.promises.embedded_application import TIMERS
from tests.promises.embedded_member import PATIENCE_S, wait_for_agreement


@dataclass
class Diary:
    """The times of all calls."""

    stamps: list[float] = field(default_factory=list)

    @command
    def stamp(self) -> float:
        self.stamps.append(now())
        return now()


def main(_: str, number: str, directory: str, *ports: str) -> None:
    logging.disable(logging.WARNING)
    right, step = time.time_ns, Path(directory).with_name("an hour later")
    time.time_ns = lambda: right() + 3600 * 10**9 * step.exists()
    time.time = lambda: time.time_ns() / 1e9
    members = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
    place = {"member": int(number), "members": members, "data_dir": directory}
    with Blocking(Diary, **place, **TIMERS, request_timeout=PATIENCE_S) as member:

        def stamps() -> list[float]:
            found = member.read(lambda diary: diary.stamps)
            wait_for_agreement(member)
            return found

        answers = {
            "stamp": lambda: -member.call(Diary.stamp) + time.time(),
            "stamps": stamps,
            "problems": lambda: member.status().problems,
            "compact": lambda: member.compact() or "done",
        }
        for line in sys.stdin:
            print(answers[line.strip()](), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
