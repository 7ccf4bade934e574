"""Run a state machine's examples until one fails, unshrunk: ``MACHINE SEED EXAMPLES SECONDS``.

The machine "store" runs those of ``python -m impl.testing --seed SEED``, and "one node" all but the
cluster's. The machine "library" is ``LibraryMachine``. EXAMPLES counts seeds.
"""

import os
import pkgutil
import signal
import sys
import time
from itertools import count

from hypothesis.stateful import RuleBasedStateMachine

from impl.testing.__main__ import EXAMPLES_PER_SEED
from impl.testing.stateful import StoreMachine, check

HANG_S = 60
"""An example that takes so much CPU time counts as an endless loop."""


def library_machine() -> type[RuleBasedStateMachine]:
    from tests.support.library.machine import LibraryMachine

    return LibraryMachine


def end(outcome: str, detail: str) -> None:
    when = f"after {time.process_time():.1f} s, at seed {seed}"
    print(f"{outcome} {when}: {detail.splitlines()[0][:100]}", flush=True)
    os._exit(0)  # Hypothesis would repeat the failure, and shrink it


class EndsAtFirstFailure(RuleBasedStateMachine):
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
    name, first_seed, examples = sys.argv[1], *map(int, sys.argv[2:4])
    limit_s = float(sys.argv[4])
    bases = {pkgutil.resolve_name(path): n for path, n in EXAMPLES_PER_SEED.items()}
    if name == "library":
        bases = {library_machine(): 1}
    elif name == "one node":
        del bases[StoreMachine]
    machines = {type(each.__name__, (EndsAtFirstFailure, each), {}): bases[each] for each in bases}
    signal.signal(signal.SIGPROF, lambda *_: end("found", "an example does not end"))
    for seed in count(first_seed):
        if seed - first_seed == examples or time.process_time() > limit_s:
            end("survived", f"{seed - first_seed} examples")
        for machine, per_seed in machines.items():
            signal.setitimer(signal.ITIMER_PROF, HANG_S)
            check(machine, examples=per_seed, seed=seed)
