"""Every hypothesis about a server or an event is needed by the proof."""

import pytest
import z3

from model_check.raft.proof.symbolic.inputs import events
from model_check.raft.proof.symbolic.inputs import server as symbolic_server
from model_check.raft.proof.symbolic.inputs.schema import symbolic
from model_check.raft.proof.symbolic.prove_refinement import Subject, first_refused, proof_of
from spec.messages import PreVote

pytestmark = pytest.mark.long

NEEDED = {
    "terms_are_not_negative": "start_election",
    "commit_index_rests_on_a_count": "start_election",
    "leader_was_elected": "HeartbeatTimeout",
    "length_of_the_log_of_a_leader": "AppendEntriesSuccess",
    "snapshots_are_committed": "Restart",
    "configuration_index": "StaleTerm",
    "configuration": "StaleTerm",
    "durable_index is within the log": "StaleTerm",
    "a candidate or leader does not know of its removal": "HeartbeatTimeout",
    "a candidate or leader has a positive term": "HeartbeatTimeout",
    "next_index has every peer": "HeartbeatTimeout",
    "next_index has no entry for the leader": "HeartbeatTimeout",
    "next_index is within the log": "HeartbeatTimeout",
    "one change at a time": "HeartbeatTimeout",
    "match_index": "HeartbeatTimeout",
    "a leader has acknowledged its durable entries": "HeartbeatTimeout",
    "rounds have numbers": "HeartbeatTimeout",
    "the last round has begun": "HeartbeatTimeout",
    "no later round has begun": "HeartbeatTimeout",
    "confirmed_by has only servers that confirmed the round": "HeartbeatTimeout",
    "reads wait only if an entry of the term is committed": "HeartbeatTimeout",
    "reads wait for a round": "HeartbeatTimeout",
}
"""Each assumption about a server, with an event whose proof needs it."""
FACTS = {
    "RequestVote": 1,
    "RequestVoteResponse": 1,
    "AppendEntries": 5,
    "InstallSnapshot": 3,
    "AppendEntriesSuccess": 3,
    "AppendEntriesMismatch": 2,
    "ReadIndexResponse": 1,
    "ClientRequest": 1,
    "TakeSnapshot": 1,
}
"""How many facts are assumed of an event, most of them because such a message was sent."""


@pytest.fixture(autouse=True)
def fresh():
    """Clear the caches before and after each test, so that no weakened proof is reused."""

    def forget() -> None:
        proof_of.cache_clear()
        symbolic_server.KNOWN.clear()
        del symbolic_server.ROUNDS[1:]

    forget()
    yield
    forget()


@pytest.mark.parametrize(("name", "event"), NEEDED.items())
def test_every_hypothesis_about_a_server_is_needed(monkeypatch, name, event) -> None:
    def weaker(known):
        return lambda *of: [(n, z3.BoolVal(True) if n == name else fact) for n, fact in known(*of)]

    for known in ("in_force", "local_invariants", "read_invariants", "hypotheses"):
        monkeypatch.setattr(symbolic_server, known, weaker(getattr(symbolic_server, known)))
    left = tuple(lemma for lemma in symbolic_server.SERVER_LEMMAS if lemma.__name__ != name)
    monkeypatch.setattr(symbolic_server, "SERVER_LEMMAS", left)
    assert first_refused(Subject("server"), [event])


@pytest.mark.parametrize(
    ("event", "number"), [(event, n) for event, count in FACTS.items() for n in range(count)]
)
def test_every_hypothesis_about_an_event_is_needed(monkeypatch, event, number) -> None:
    assume_of_event = events.assume_of_event

    def fewer(*facts) -> None:
        assert len(facts) in (0, FACTS[event])
        assume_of_event(*facts[:number], *facts[number + 1 :])

    monkeypatch.setattr(events, "assume_of_event", fewer)
    assert first_refused(Subject("server"), [event])


def test_a_pre_vote_must_name_its_sender(monkeypatch) -> None:
    monkeypatch.setitem(events.CONSTRUCTORS, PreVote, lambda: events.delivery(symbolic(PreVote)))
    assert first_refused(Subject("server"), ["PreVote"])
