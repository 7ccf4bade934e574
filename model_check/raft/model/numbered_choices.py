"""The steps that releases up to 0.5 offered. Their links name a step by its position among these.

Those releases gave requests only to a leader that would accept them, one command at a time.
"""

from __future__ import annotations

from model_check.raft.model.properties import server_in
from model_check.runs.stepper import Choice, Stepper
from spec import events
from spec.log import base_index, last_index
from spec.quorum import is_member
from spec.state import Leader, Server


def numbered_choices(run: Stepper) -> list[Choice]:
    """Return the enabled steps of a run of Raft that such a link counts."""
    counted = []
    for choice in run.choices():
        server = server_in(run.state_of(choice.step.process))
        if server is None or _was_offered(server, choice.step.action):
            counted.append(choice)
    return counted


def _was_offered(server: Server, action: object) -> bool:
    configuration = server.configuration
    match action, server.role:
        case events.TakeSnapshot(last_included_index=index), _:
            return index > base_index(server.log)
        case events.ClientRequest(commands=commands), Leader():
            return len(commands) == 1
        case events.ElectionTimeout(), Leader() as leader:
            return leader.answered is not None or leader.transferring_to is not None
        case events.LeaseTimeout(), Leader(reads=reads):
            return bool(reads.lease_runs)
        case events.Replicate(to=to, first_index=first), Leader(next_index=next_index):
            return to in next_index and next_index[to] <= first <= last_index(server.log) + 1
        case events.ChangeLearners(learners=learners), Leader() as leader:
            return bool(learners) and not leader.learners
        case events.ChangeMembership(members=members), Leader(target=target):
            is_change = members != configuration.old or target is not None
            return bool(members) and is_change and configuration.new is None
        case events.TransferLeadership(to=to), Leader(transferring_to=None):
            return to != server.server_id and is_member(configuration, to)
        case _:
            return not isinstance(action, LEADERS_ONLY)


LEADERS_ONLY = (
    *(events.ClientRequest, events.LeaseTimeout, events.Replicate),
    *(events.ChangeLearners, events.ChangeMembership, events.TransferLeadership),
)
