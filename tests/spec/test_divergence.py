"""The summaries of ``spec.recovery.divergence`` agree with a comparison of whole logs."""

from hypothesis import given, settings
from hypothesis import strategies as st

from spec.recovery.divergence import have_different_leaders, merged_openings, openings_of
from spec.state import Command, Configuration, Entry, Log, NoOp, Snapshot

COMMANDS_PER_TERM = st.lists(st.integers(0, 3), min_size=1, max_size=4)
QUICK = settings(max_examples=100, derandomize=True, deadline=None)


def entries_of(commands_per_term, second_leader_in=None):
    entries = []
    for term, count in enumerate(commands_per_term, start=1):
        command = Command(data=b"second" if term == second_leader_in else b"first")
        entries += [Entry(term=term, payload=each) for each in (NoOp(), *[command] * count)]
    return tuple(entries)


def compacted(entries, index):
    snapshot = Snapshot(
        last_included_index=index,
        last_included_term=entries[index - 1].term,
        configuration=Configuration(old=frozenset({1})),
        data=b"",
    )
    return Log(snapshot=snapshot, entries=entries[index:])


@QUICK
@given(COMMANDS_PER_TERM, st.lists(st.integers(0, 16), max_size=6))
def test_openings_follow_a_log_that_grows_and_is_truncated(terms, lengths):
    known = ()
    for length in lengths:
        log = Log(entries=entries_of(terms)[:length])
        known = openings_of(log, known)
        assert known == openings_of(log, ())


@QUICK
@given(COMMANDS_PER_TERM, st.data())
def test_openings_outlive_compaction_and_follow_an_installed_snapshot(terms, data):
    entries = entries_of(terms)
    whole = openings_of(Log(entries=entries), ())
    log = compacted(entries, data.draw(st.integers(1, len(entries))))
    assert openings_of(log, whole) == whole
    assert merged_openings(log, openings_of(log, ()), whole) == whole


@QUICK
@given(COMMANDS_PER_TERM, st.integers(1, 4), st.integers(0, 16))
def test_two_leaders_are_reported_exactly_if_the_logs_differ(terms, term, length):
    one, other = entries_of(terms), entries_of(terms, second_leader_in=term)[:length]
    openings = [openings_of(Log(entries=entries), ()) for entries in (one, other)]
    assert have_different_leaders(*openings) == (one[:length] != other)
