"""Reports show only stable time estimates."""

from __future__ import annotations

import io

from model_check.cli.report import ProgressLine
from model_check.reporting.limits import Progress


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
