"""A refutation shows a step that is really wrong, and says what is at stake."""

from dataclasses import replace
from functools import partial
from itertools import islice
from random import Random

import pytest

from model_check.raft.proof.symbolic.concretize import replay_concretely
from model_check.raft.proof.symbolic.coverage.covered_events import ALL
from model_check.raft.proof.symbolic.prove_refinement import NEVER, Subject, proof_of
from model_check.raft.proof.term_cache import cached_terms
from spec.events import PersistTermAndVote, Receive, ResetElectionTimer
from spec.messages import AppendEntriesSuccess, RequestVote
from spec.properties.history_variables import initial_server
from spec.raft import SERVER, step
from spec.state import Entry, IndexOf, Leader, Log, NoOp

NEW = initial_server(1, [1, 2, 3])
QUICK = "with_answer", "AppendEntries", "InstallSnapshot", "RetryTimeout", "DurableUpTo"


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["server", "paper"])
@pytest.mark.parametrize(
    ("event", "count"),
    [*((e, 12) for e in QUICK), *(pytest.param(e, 60, marks=pytest.mark.long) for e in ALL)],
)
@cached_terms()
def test_no_example_of_the_unedited_rules_is_called_a_refutation(profile, event, count):
    proof, pending, chance = proof_of(Subject(profile)), [()], Random(0)
    for ended in islice(proof.explorer(event).paths(pending), count):
        chance.shuffle(pending)
        if example := not ended.error and proof.example(ended, [NEVER]):
            assert not example.is_refuted, "\n".join(example.lines)


def test_two_followers_may_commit_what_their_leader_is_still_writing():
    tables = {"next_index": IndexOf.of({2: 2, 3: 1}), "match_index": IndexOf.of({2: 1, 3: 0})}
    role, log = (
        Leader(**tables, answered=frozenset()),
        Log(entries=(Entry(term=1, payload=NoOp()),)),
    )
    leader = replace(NEW, current_term=1, voted_for=1, log=log, role=role)
    event = Receive(source=3, message=AppendEntriesSuccess(term=1, match_index=1))
    assert not replay_concretely(NEVER, leader, event, partial(step, SERVER)).is_refuted


@pytest.mark.parametrize(
    ("dropped", "sentence", "concern"),
    [
        (PersistTermAndVote, "A server persists each change", "concerns safety"),
        (ResetElectionTimer, "resets its election timer", "concerns only progress"),
    ],
)
def test_a_refutation_has_the_sentence_of_its_property(dropped, sentence, concern):
    def wrong(server, event):
        after, effects = step(SERVER, server, event)
        return after, tuple(effect for effect in effects if not isinstance(effect, dropped))

    request = RequestVote(term=1, candidate_id=2, last_log_index=0, last_log_term=0)
    example = replay_concretely(NEVER, NEW, Receive(source=2, message=request), wrong)
    text = " ".join(" ".join(example.lines).split())
    assert (example.is_refuted, sentence in text, concern in text) == (True, True, True)
