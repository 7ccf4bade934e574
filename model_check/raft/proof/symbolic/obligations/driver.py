"""What a step owes to its driver, beyond the abstract protocol and the properties of ``spec``.

Each function yields a name, a formula, and source text that locates a line that may violate it.
"""

from collections.abc import Iterator
from typing import Any

import z3

from model_check.raft.proof.symbolic.execution.values import ME, Term, z
from model_check.raft.proof.symbolic.inputs.server import S
from spec import events
from spec.events import DurableUpTo, PersistEntries, Receive
from spec.messages import InstallSnapshot, ReadIndexRequest
from spec.properties.base import Step

type Facts = Iterator[tuple[str, Term, str]]


def same_data(step: Step) -> Facts:
    """Yield that a snapshot's data and index belong together: kept, newly taken, or received."""
    snapshot = step.after.log.snapshot
    given: list[Any] = [step.before.log.snapshot]
    match step.event:
        case events.TakeSnapshot() as taken:
            given.append(taken)
        case Receive(message=InstallSnapshot(snapshot=received)):
            given.append(received)
    if snapshot is not None:
        origins = [each for each in given if each is not None and each.data is snapshot.data]
        same = [z(each.last_included_index) == z(snapshot.last_included_index) for each in origins]
        yield "the snapshot's data is unchanged", z3.Or(False, *same), "data="


def written(step: Step, options: Any) -> Facts:
    """Yield that durable_index rises only to what the disk reported, and covers no new write.

    Without ``parallel_write``, the step's own writes are durable at once.
    """
    event, now, was = step.event, step.after.durable_index, step.before.durable_index
    stored = [effect for effect in step.effects if isinstance(effect, PersistEntries)]
    if isinstance(event, events.Restart) or (now is was and not stored):
        return
    if stored and not options.parallel_write:
        return
    is_reported = isinstance(event, DurableUpTo) and z3.And(
        z(now) == z(event.index), S.entry_term(ME, z(event.index)) == z(event.term)
    )
    if isinstance(event, DurableUpTo) or options.parallel_write:
        is_older = [z(now) < z(write.first_index) for write in stored]
        fact = z3.And(z3.Or(z(now) <= z(was), is_reported), *is_older)
        yield "durable_index follows the disk", fact, "durable_index="


def forwarded(step: Step) -> Facts:
    """Yield that the step forwards only a read that has arrived."""
    event = step.event
    for request in step.sent(ReadIndexRequest):
        arrived = isinstance(event, events.ReadRequest) and event.read_id is request.read_id
        yield "a forwarded read has arrived", z3.BoolVal(arrived), "ReadIndexRequest("
