"""Reports show only stable time estimates, and disclose sampled side conditions."""

from __future__ import annotations

import io

import pytest

from model_check.cli.report import ProgressLine
from model_check.reporting.limits import Progress
from tests.support.checker.imports import main


def progress_lines(seconds_left):
    """Return the progress of a run of 100 seconds, with an estimate at each second."""
    stream = io.StringIO()
    line = ProgressLine(stream)
    line.is_due = lambda _: True
    for seconds in range(1, 100):
        line(Progress(seconds=seconds, seconds_left=seconds_left(seconds)))
    return stream.getvalue().splitlines()


def test_the_progress_line_shows_states_and_memory():
    assert {"states", "MiB"} <= set(progress_lines(lambda _: None)[0].split())


def test_a_growing_estimate_of_the_time_left_is_not_shown():
    assert not any("left" in line for line in progress_lines(lambda seconds: 3 * seconds))


def test_a_stable_estimate_of_the_time_left_is_shown():
    assert "about 50 s left" in progress_lines(lambda seconds: 100 - seconds)[49]


@pytest.mark.parametrize(
    ("limit", "sample"),
    [
        ("symmetry.ALL_STEPS", "renamed steps, 1 in 16"),
        ("obsolete_messages.MAX_VERDICTS", "dropped messages, in 1 state of 64"),
    ],
)
def test_the_report_states_when_a_side_condition_was_only_sampled(
    monkeypatch, capsys, limit, sample
):
    flags = ["--servers", "2", "--terms", "1", "--log-length", "0", "--details"]
    assert main(flags) == 0
    assert "sampled" not in capsys.readouterr().out
    monkeypatch.setattr(f"model_check.soundness.{limit}", 1)
    assert main(flags) == 0
    assert f"side conditions only sampled: action properties of {sample}" in capsys.readouterr().out
