"""Ctrl-C ends a wait for threads or processes, whichever lock the main thread has just taken."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import pytest

from tests.support.processes import ROOT

pytestmark = pytest.mark.slow

AFTER_EACH_LOCK = """
import faulthandler, signal, sys, traceback

def send_at_a_new_place(frame, event, function):
    global was_sent
    if event == "c_return" and function.__name__ in ("acquire", "__enter__") and not was_sent:
        place = tuple((caller.f_code, line) for caller, line in traceback.walk_stack(frame))
        if place not in tried:
            tried.add(place)
            was_sent = True
            signal.raise_signal(signal.SIGINT)

tried, was_sent = set(), True
while was_sent:
    faulthandler.dump_traceback_later(60, exit=True)
    was_sent = was_interrupted = False
    try:
        sys.setprofile(send_at_a_new_place)
        work()
    except KeyboardInterrupt:
        was_interrupted = True
    sys.setprofile(None)
    assert was_interrupted == was_sent
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
assert len(tried) > 5
"""

QUERY = """
import z3
from model_check.raft.proof.interruption import check

solver = z3.Solver()

def work():
    assert check(solver) == z3.sat
"""

PROOF = """
import multiprocessing, time
from model_check.raft.proof.symbolic import prove_refinement
from model_check.raft.proof.symbolic.prove_refinement import Found, Subject, prove

def explore(subject, event, paths, seconds):
    time.sleep(0.05)
    return Found(event), []

def work():
    assert len([*prove(Subject("paper"), ["one", "two"], 1)]) == 2

prove_refinement.explore = explore
multiprocessing.set_start_method("fork")
work()  # the locks of imports are not of interest
"""

STATEFUL_TESTS = """
from impl.testing.running.workers import Job, outcomes

def work():
    assert len([*outcomes([Job("no:such_machine", 1)], 1, 0, 1, 0)]) == 1

work()  # the locks of imports are not of interest
"""

WORKER_THAT_NEVER_ENDS = """
import os, signal, threading, time
from model_check.raft.proof.interruption import worker_pool

try:
    with worker_pool(1) as pool:
        pool.submit(int).result()
        pool.submit(time.sleep, 3600)
        signal.raise_signal(signal.SIGINT)
        threading.Timer(1, os.kill, (os.getpid(), signal.SIGINT)).start()
        time.sleep(0.5)
except KeyboardInterrupt:
    os._exit(0)
os._exit(1)
"""


def exit_code_of(program):
    with subprocess.Popen([sys.executable, "-c", program], cwd=ROOT, process_group=0) as process:
        try:
            return process.wait(timeout=300)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize("work", [QUERY, PROOF, STATEFUL_TESTS], ids=["query", "proof", "stateful"])
def test_ctrl_c_leaves_no_lock_taken(work):
    assert exit_code_of(work + AFTER_EACH_LOCK) == 0


def test_a_second_ctrl_c_does_not_wait_for_a_worker():
    assert exit_code_of(WORKER_THAT_NEVER_ENDS) == 0
