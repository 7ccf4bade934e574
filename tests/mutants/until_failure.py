"""Run the examples of ``python -m impl.testing --seed SEED`` for some CPU seconds, unshrunk."""

from __future__ import annotations

import os
import signal
import sys
import time
from itertools import count

from impl.testing.stateful import StoreMachine, check

HANG_S = 30
"""An example that takes so much CPU time counts as an endless loop."""


def end(outcome: str, detail: str) -> None:
    print(
        f"{outcome} after {time.process_time():.1f} s: {detail.splitlines()[0][:100]}", flush=True
    )
    os._exit(0)  # Hypothesis would repeat the failure, and shrink it


class EndsAtFirstFailure(StoreMachine):
    """Ends the process once a failed example has removed its files."""

    def teardown(self) -> None:
        failure = sys.exception()
        try:
            super().teardown()
        except Exception as error:
            failure = error
        if isinstance(failure, Exception):
            end("found", f"{type(failure).__name__}: {failure}".removeprefix("AssertionError: "))


if __name__ == "__main__":
    first_seed, limit_s = map(int, sys.argv[1:])
    signal.signal(signal.SIGPROF, lambda *_: end("found", "an example does not end"))
    for examples in count():
        if time.process_time() > limit_s:
            end("survived", f"{examples} examples")
        signal.setitimer(signal.ITIMER_PROF, HANG_S)
        check(EndsAtFirstFailure, examples=1, seed=first_seed + examples)
