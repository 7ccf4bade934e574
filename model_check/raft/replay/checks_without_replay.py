"""Check the safety properties that records show directly, without replaying any step.

This is all that can be checked for nodes that followed other rules. It uses the messages that they
received, and the term, commit index and log length that they recorded after each event.
"""

from collections.abc import Iterable, Iterator, Sequence

from impl.consensus.trace_recording import Beginning, Happened
from model_check.raft.replay.record_files import Recording, name_of
from spec.events import Receive, Restart
from spec.messages import AppendEntries, InstallSnapshot, RequestVoteResponse
from spec.state import Entry

CHECKED = (
    "Election Safety, Log Matching and State Machine Safety of the messages received, one vote per "
    "term, and that terms and commit indices never decrease"
)
Assertion = tuple[str, str, object]
"""The name of a property, a subject, and the value that it must have in all records."""


def first_violation(recordings: Sequence[Recording]) -> str:
    """Describe the first violation, or return an empty string if there is none."""
    values: dict[tuple[str, str], object] = {}
    for recording in recordings:
        for name, subject, value in _assertions(recording):
            if values.setdefault((name, subject), value) != value:
                return f"{name}: {name_of(recording.server_id)} has a conflicting {subject}"
        if field := _decrease(recording):
            return f"{field} of {name_of(recording.server_id)} decreases"
    return ""


def _assertions(recording: Recording) -> Iterator[Assertion]:
    for record in recording:
        match record:
            case Beginning(snapshot=base):
                last = (base.last_included_index, base.last_included_term) if base else (0, 0)
                yield from _of_entries(*last, record.entries, record.commit_index)
            case Happened(event=Receive(source=source, message=message)):
                if isinstance(message, AppendEntries | InstallSnapshot):
                    yield "Election Safety", f"leader of term {message.term}", source
                if isinstance(message, AppendEntries):
                    last = message.prev_log_index, message.prev_log_term
                    yield from _of_entries(*last, message.entries, message.leader_commit)
                if isinstance(message, RequestVoteResponse) and message.vote_granted:
                    vote = f"vote of {name_of(source)} in term {message.term}"
                    yield "one vote per term", vote, recording.server_id


def _of_entries(
    index: int, term: int, entries: Iterable[Entry], commit_index: int
) -> Iterator[Assertion]:
    """Yield what consecutive entries imply for Log Matching and State Machine Safety.

    ``index`` and ``term`` are those of the entry before them.
    """
    if index <= commit_index:
        yield "State Machine Safety", f"committed entry {index}", term
    for at, entry in enumerate(entries, index + 1):
        yield "Log Matching", f"predecessor of entry {at} of term {entry.term}", term
        term = entry.term
        if at <= commit_index:
            yield "State Machine Safety", f"committed entry {at}", term


def _decrease(recording: Recording) -> str:
    """Name what decreased without a restart: the term, the commit index, or nothing (empty).

    A crash may lose a term that was not durable.
    """
    before = None
    for record in recording:
        if isinstance(record, Happened) and record.event != Restart():
            if before and record.current_term < before.current_term:
                return "the term"
            if before and record.commit_index < before.commit_index:
                return "the commit index"
        before = record if isinstance(record, Happened) else None
    return ""
