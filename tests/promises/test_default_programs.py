"""Generated programs with defaults do today what they did in each release, but for one table."""

from __future__ import annotations

import json
import random
from contextlib import ExitStack

import pytest

from tests.promises.default_programs import PROGRAMS, Program
from tests.support.old_version import python_of, shared_source
from tests.support.processes import ROOT

pytestmark = pytest.mark.slow

RELEASES = {"0.8": "6ff4ecf8", "0.9": "329df631", "0.10": "3bdcd73f"}


def is_compared(program: Program) -> bool:
    return "compares" in program.use and program.call != "passed"


def is_sentinel(program: Program) -> bool:
    return is_compared(program) and program.kind != "int for Decimal"  # no number is one


def is_stored_or_changed(program: Program) -> bool:
    return (
        "compares" not in program.use and bool(program.default.change) and program.call != "passed"
    )


def is_skipped(program: Program) -> bool:
    return program.call == "skipped before a keyword"


DIFFERENCES = [
    ("0.8", lambda p: is_stored_or_changed(p) and not is_skipped(p)),
    ("0.8", lambda p: is_compared(p) and is_skipped(p)),
    ("0.9", lambda p: is_compared(p) and (is_skipped(p) or p.default.is_mutable)),
    ("0.10", lambda p: is_stored_or_changed(p) and p.place != "signature" and p.route in NAMES_IT),
    ("0.10", lambda p: is_compared(p) and p.route == "a setter"),
    ("0.10", lambda p: p.default.is_converted and is_skipped(p) and not is_sentinel(p)),
    ("0.8 0.9", lambda p: p.kind == "Counter" and is_skipped(p)),
]
"""The programs that may differ from a release. docs/upgrading.md has each row, with its reason."""
NAMES_IT = "a helper", "a factory"

REPORTED = [
    Program("list", "module", "stores", "a factory", "omitted"),
    Program("int for Decimal", "signature", "stores", "itself", "skipped before a keyword"),
    Program("dataclass", "module", "compares", "a setter", "omitted"),
    Program("list", "class", "compares and changes", "a helper", "omitted"),
    Program("Counter", "module", "stores", "itself", "skipped before a keyword"),
]
"""Three that 0.10 got wrong, one whose members must stop, and one of the last row."""
PARTS = 8


def exceptions_for(release: str) -> list:
    return [applies for releases, applies in DIFFERENCES if release in releases.split()]


def problems_of(program: Program, today: dict, earlier: dict[str, dict]) -> list[str]:
    """Return what is wrong with today's outcome of a program."""
    problems = [
        f"{program}: today {today}, in {release} {outcome}"
        for release, outcome in earlier.items()
        if outcome != today and not any(has(program) for has in exceptions_for(release))
    ]
    if today["differ"] and not today["has_stopped"]:
        problems.append(f"{program}: the copies differ, and no member has stopped")
    if today["differ"] and program.use != "compares and changes":
        problems.append(f"{program}: the copies differ, although no shared default is changed")
    return problems


@pytest.mark.parametrize(
    "programs",
    [
        pytest.param([*REPORTED, *random.Random(0).sample(PROGRAMS, 26)], id="seeded"),
        *(
            pytest.param(PROGRAMS[n::PARTS], marks=pytest.mark.long, id=str(n))
            for n in range(PARTS)
        ),
    ],
)
def test_a_program_differs_from_a_release_only_as_the_table_says(programs):
    sources = {"today": ROOT} | {name: shared_source(commit) for name, commit in RELEASES.items()}
    problems = []
    with ExitStack() as stack:
        module = "tests.promises.default_programs"
        processes = {name: stack.enter_context(python_of(s, module)) for name, s in sources.items()}
        for program in programs:
            for process in processes.values():
                print(PROGRAMS.index(program), file=process.stdin, flush=True)
            outcomes = {
                name: json.loads(each.stdout.readline()) for name, each in processes.items()
            }
            problems += problems_of(program, outcomes.pop("today"), outcomes)
    assert problems == []
