"""Run ``raftctl``, but kill the first leader that is about to leave a joint configuration.

Usage: ``python -m tests.support.server_that_dies_when_joint MARKER serve ...``. The leader creates
the file MARKER, after which no other dies.
"""

import os
import signal
import sys
from pathlib import Path

from impl.__main__ import main
from impl.consensus.node import core
from spec.raft import step
from spec.state import Leader


def step_or_die(options, server, event):
    after, effects = step(options, server, event)
    leaves_joint = server.configuration.new and not after.configuration.new
    if leaves_joint and isinstance(server.role, Leader) and not Path(sys.argv[1]).exists():
        Path(sys.argv[1]).touch()
        os.kill(os.getpid(), signal.SIGKILL)
    return after, effects


if __name__ == "__main__":
    core.step = step_or_die
    main(sys.argv[2:])
