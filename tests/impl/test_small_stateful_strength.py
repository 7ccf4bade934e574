"""The small state machine finds the classic bugs of a driver and of the rules.

Figure 8 is not among them: it needs the model checker.
"""

import subprocess
import sys

import pytest

from tests.mutants import ROOT, Patch, patched_copy

SMALL, RAFT, LOG = "impl/small.py", "spec/raft.py", "spec/log.py"
STEP = "self.server, effects = step(SERVER, self.server, event)\n"
SEND = "        [self.send(e.to, e.message) for e in effects if isinstance(e, events.Send)]\n"
BUGS = {
    "send-before-persist": (SMALL, {"self.send(to, message)": "pass", STEP: STEP + SEND}),
    "transaction-not-committed": (SMALL, {"with self.db:": "if True:"}),
    "nothing-is-replicated": (SMALL, {"if is_due and first <= end:": "if False:"}),
    "vote-not-persisted": (SMALL, {"(term, vote))": "(term, None))"}),
    "truncation-not-persisted": (
        SMALL,
        {"position >= ?": "position = ?", "INSERT INTO log": "REPLACE INTO log"},
    ),
    "replaced-entry-answered": (SMALL, {"if reply and term == entry.term:": "if reply:"}),
    "applies-uncommitted": (SMALL, {"< self.server.commit_index": "< last_index(self.server.log)"}),
    "vote-ignores-log": (RAFT, {") and is_up_to_date(": ") and (lambda *_: True)("}),
    "longer-log-wins": (
        LOG,
        {"candidate_last >= voter_last": "candidate_last[1] >= voter_last[1]"},
    ),
    "votes-twice": (RAFT, {"server.voted_for in (None, request.candidate_id) and ": ""}),
    "late-request-truncates": (
        RAFT,
        {
            "first_conflict(server.log, request.prev_log_index, request.entries)": (
                "request.prev_log_index + 1 if request.entries else None"
            )
        },
    ),
    "commits-beyond-request": (
        RAFT,
        {"leader_commit, index_of_last_new_entry)": "leader_commit, last_index(server.log))"},
    ),
    "previous-term-ignored": (
        RAFT,
        {
            "not agrees_at(server.log, request.prev_log_index, request.prev_log_term)": (
                "request.prev_log_index > last_index(server.log)"
            )
        },
    ),
    "stale-term-accepted": (RAFT, {"if message.term < server.current_term:": "if False:"}),
}
SEARCH = """
import runpy, sys
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.stateful import run_state_machine_as_test

machine = runpy.run_path(sys.argv[1])["SmallCluster"]
unshrunk = {"phases": [Phase.generate], "database": None, "report_multiple_bugs": False}
chosen = settings(machine.TestCase.settings, suppress_health_check=[*HealthCheck], **unshrunk)
for number in range(1, 21):
    try:
        run_state_machine_as_test(seed(number)(machine), settings=chosen)
    except Exception as error:
        sys.exit(f"found with seed {number}: {error!r}")
"""


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_it_finds_a_classic_bug(name):
    file, edits = BUGS[name]
    patches = tuple(Patch(file, old, new) for old, new in edits.items())
    command = [sys.executable, "-c", SEARCH, ROOT / "tests/impl/test_small_stateful.py"]
    with patched_copy(patches, ("impl", "spec")) as root:
        done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    assert done.stderr.startswith("found with seed "), done.stderr
