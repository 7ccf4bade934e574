"""An edit that changes only steps which the search skips has the verdict of a search of all steps.

Each edit adds an effect that neither changes the server nor sends anything. So only an action
property can notice it, and the conditions on states and messages do not give it away.
"""

from dataclasses import dataclass

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from model_check import Reductions, check
from model_check.raft.bounds.setup import Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.model.servers import Rules
from spec import raft
from spec.events import CommittedUpTo, PersistTermAndVote, Receive, ResetElectionTimer
from spec.log import last_index
from spec.messages import AppendEntries, AppendEntriesSuccess, RequestVote, RequestVoteResponse
from spec.state import Follower, Leader

pytestmark = pytest.mark.slow

EVERY_STEP = Reductions(obsolete=False, symmetry=False, rounds=False)
KINDS = {
    "stale": lambda server, message, after: message.term < server.current_term,
    "duplicate": lambda server, message, after: (
        message.term == server.current_term and after == server
    ),
    "effective": lambda server, message, after: after != server,
}
CONDITIONS = {
    "always": lambda server, event: True,
    "leads": lambda server, event: isinstance(server.role, Leader),
    "follows": lambda server, event: isinstance(server.role, Follower),
    "has voted": lambda server, event: server.voted_for is not None,
    "has an entry": lambda server, event: last_index(server.log) > 0,
    "has committed": lambda server, event: server.commit_index > 0,
    "heard a leader": lambda server, event: getattr(server.role, "leader_heard", False),
    "with entries": lambda server, event: bool(getattr(event.message, "entries", ())),
    **{f"at S{i}": lambda server, event, i=i: server.server_id == i for i in (1, 2, 3)},
    **{f"from S{i}": lambda server, event, i=i: event.source == i for i in (1, 2, 3)},
}
EFFECTS = {
    "resets the timer": lambda message: ResetElectionTimer(),
    "stores the term": lambda message: PersistTermAndVote(
        current_term=message.term, voted_for=None
    ),
    "applies an entry": lambda message: CommittedUpTo(commit_index=1, counted_by=None),
}


@dataclass(frozen=True)
class Edit:
    """One more effect, for one kind of delivery of one kind of message."""

    kind: str
    message: type
    effect: str
    conditions: tuple[str, ...] = ()

    def step(self, options, server, event):
        after, effects = raft.step(options, server, event)
        if (
            isinstance(event, Receive)
            and isinstance(event.message, self.message)
            and KINDS[self.kind](server, event.message, after)
            and all(CONDITIONS[name](server, event) for name in self.conditions)
        ):
            return after, (EFFECTS[self.effect](event.message), *effects)
        return after, effects

    def model(self, terms=2, log_length=1, **more):
        setup = Setup(servers=3, terms=terms, log_length=log_length, **more)
        return RaftModel(setup, Rules(step=self.step), early_timeouts=True)


EDITS = st.builds(
    Edit,
    st.sampled_from([*KINDS]),
    st.sampled_from([AppendEntries, AppendEntriesSuccess, RequestVote, RequestVoteResponse]),
    st.sampled_from([*EFFECTS]),
    st.lists(st.sampled_from([*CONDITIONS]), max_size=2, unique=True).map(tuple),
)


def assert_same_verdict(model):
    reduced, full = (check(model, reductions=r, shortest=False) for r in (Reductions(), EVERY_STEP))
    assert reduced.exit_code == full.exit_code


@settings(max_examples=8)
@given(EDITS)
@example(Edit("stale", AppendEntriesSuccess, "applies an entry", ("leads",)))
@example(Edit("stale", AppendEntries, "stores the term", ("has committed", "with entries")))
@example(Edit("duplicate", RequestVoteResponse, "resets the timer", ("follows", "has an entry")))
@example(Edit("effective", RequestVoteResponse, "stores the term", ("at S3", "from S2")))
def test_an_edit_has_the_verdict_of_a_search_that_skips_nothing(edit):
    assert_same_verdict(edit.model())


@pytest.mark.long
@settings(max_examples=150)
@given(EDITS)
def test_many_edits_have_the_verdict_of_a_search_that_skips_nothing(edit):
    assert_same_verdict(edit.model())


def test_the_main_job_finds_a_stale_request_that_stores_its_term():
    edit = Edit("stale", AppendEntries, "stores the term")
    result = check(edit.model(terms=3, log_length=2), only=["durable_before_sent"], workers=2)
    assert (result.result, result.trace.length) == ("violated", 4)


def test_a_dropped_message_is_checked_in_the_states_before_an_early_timeout():
    edit = Edit("stale", AppendEntries, "resets the timer", ("heard a leader", "has committed"))
    result = check(edit.model(pre_vote=True), shortest=False)
    assert result.trace.violation.property.name == "older_requests_are_rejected"
