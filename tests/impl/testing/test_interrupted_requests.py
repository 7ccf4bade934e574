"""Each request of the library has the outcome that it reports, whichever fault interrupts it."""

import inspect

import pytest

from checked_raft import ChangeRefused, OutcomeUnknown, Replica, Replicated
from impl.testing.observation.outcomes import CALL
from tests.support.doc_runner import ROOT
from tests.support.library.interruptions.cases import check_case, first_pass
from tests.support.library.interruptions.programs import PROGRAMS
from tests.support.library.outcomes import CHANGE, OUTCOMES


@pytest.mark.slow
@pytest.mark.parametrize("program", PROGRAMS)
def test_each_fault_at_the_asker_just_after_it_has_sent(program):
    for case in first_pass(program):
        check_case(case)


def test_the_manual_shows_the_outcomes_that_are_checked():
    page = (ROOT / "docs/library/embedding.md").read_text(encoding="utf-8")
    for methods, *outcomes in OUTCOMES:
        cells = methods, *([error.__name__ for error in errors] for errors in outcomes)
        assert f"| {' | '.join(', '.join(f'`{n}`' for n in cell) for cell in cells)} |" in page


@pytest.mark.parametrize("kind", [Replicated, Replica])
def test_every_request_has_its_outcomes(kind):
    listed = {name.removeprefix("Replica.") for each in OUTCOMES for name in each.methods}
    requests = {name for name, _ in inspect.getmembers(kind, inspect.iscoroutinefunction)}
    assert {name for name in requests - listed if name[0] != "_"} == {"serve_forever"}


@pytest.mark.parametrize(
    ("operation", "ending", "effects"),
    [
        (CALL, 7, 0),
        (CALL, OutcomeUnknown(), 2),
        (CHANGE, ChangeRefused(), 1),
        (CALL, KeyError(), 0),
    ],
)
def test_a_false_outcome_is_noticed(operation, ending, effects):
    with pytest.raises(AssertionError):
        operation.check_effects(ending, effects)


def test_an_unknown_outcome_needs_a_fault():
    with pytest.raises(AssertionError, match="no fault explains"):
        CALL.check_cause(OutcomeUnknown(), is_disturbed=False)
