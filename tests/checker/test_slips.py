"""No slip turns a violation into exit code 0.

Each case begins with a model or a trace that violates a property, and makes one plausible mistake.
"""

import builtins
import json
import re
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from model_check.cli.command_line import main
from tests.support.processes import ROOT

MODELS = {
    "two_phase_commit": "TwoPhaseCommit",
    "primary_backup": "Patient",
    "lock_server": "Fenced",
    "mutual_exclusion": "MutualExclusion",
    "token_ring": "TokenRing",
    "ring_election": "Ring",
    "peterson": "Peterson",
    "payment": "Payment",
}
"""Examples whose own properties hold, with and without reductions."""
PLANTED = """

from model_check import AllStates, AnyState, Property

MOST = 99
ALLOWED = MOST


class Planted(BASE):
    def properties(self):
        first = [state for states in self.initial_states() for state in states]

        def few_move(states):
            moved = [state for state in states if state not in first]
            return len(moved) <= ALLOWED

        planted = Property(name="few_move", over=(AllStates(),), predicate=few_move)
        return [*super().properties(), planted]
"""
"""With ``--set MOST=0``, the first step that changes a process violates it."""
VERDICT = "return len(moved) <= ALLOWED"
EXCEPTIONS = sorted(
    name
    for name, value in vars(builtins).items()
    if isinstance(value, type) and issubclass(value, BaseException) and name == value.__name__
)
SEARCH = "--quiet --workers 1 --model FILE:Planted --set MOST=0"
WALKS = "simulate --runs 3 --depth 30 --seed 1 --model FILE:Planted --set MOST=0"
NUMBERS = count()

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


def misspellings(name: str) -> list[str]:
    middle = len(name) // 2
    swapped = name[: middle - 1] + name[middle] + name[middle - 1] + name[middle + 1 :]
    return sorted({name[:-1], f"{name}s", name.upper(), swapped} - {name})


def slips_in_source() -> Iterator[tuple[str, str]]:
    """Yield a part of the planted source, and what a slip makes of it."""
    yield VERDICT, VERDICT.removeprefix("return ")
    yield VERDICT, f"if not moved:\n                {VERDICT}\n            return moved.pop(5)"
    yield VERDICT, "return (len(moved) <= ALLOWED for _ in states)"
    yield VERDICT, "yield len(moved) <= ALLOWED"
    yield VERDICT, "return [len(moved) <= ALLOWED]"
    yield VERDICT, "return lambda: len(moved) <= ALLOWED"
    yield VERDICT, "return next(True for _ in states if len(moved) <= ALLOWED)"
    yield "def few_move", "async def few_move"
    yield "return [*super().properties(), planted]", "[*super().properties(), planted]"
    yield "return [*super().properties(), planted]", "return (p for p in [planted])"
    yield "return [*super().properties(), planted]", "return planted"
    yield "over=(AllStates(),)", "over=(each for each in [AllStates()])"
    yield "over=(AllStates(),)", "over=(AllStates())"
    yield "over=(AllStates(),)", "over=(AllStates,)"
    for name in misspellings("properties"):
        yield "def properties", f"def {name}"
    for name in misspellings("predicate"):
        yield "predicate=", f"{name}="
    for form in (
        "MOST: int = 99",
        "MOST, OTHER = 99, 0",
        "[OTHER, MOST] = 0, 99",
        "MOST = OTHER = 99",
        "OTHER, (MOST, _) = 0, (99, 0)",
        "MOST, *OTHER = 99, 0, 0",
        "MOST, OTHER = divmod(990, 10)",
        "if True:\n    MOST = 99",
        "try:\n    MOST = 99\nexcept ValueError:\n    pass",
        "(MOST := 99)",
        "for MOST in [99]:\n    pass",
        "MOST = 0\nMOST += 99",
        "from errno import EADDRNOTAVAIL as MOST",
    ):
        yield "MOST = 99", form


def exit_code(command: str, file: Path, text: str) -> int:
    file = file.with_stem(f"{file.stem}_{next(NUMBERS)}")
    file.write_text(text)
    return main([word.replace("FILE", str(file)) for word in command.split()])


def planted(example: str) -> tuple[str, str]:
    source = (ROOT / "examples" / f"{example}.py").read_text()
    return source, PLANTED.replace("BASE", MODELS[example])


@pytest.mark.parametrize("command", [SEARCH, WALKS], ids=["search", "simulate"])
@pytest.mark.parametrize("example", MODELS)
def test_no_slip_in_a_model_passes(example, command, tmp_path) -> None:
    (source, own), file = planted(example), tmp_path / "model.py"
    assert exit_code(command, file, source + own) == 12
    passing = [
        new
        for old, new in slips_in_source()
        if exit_code(command, file, source + own.replace(old, new)) not in (2, 3, 12)
    ]
    assert passing == []


@pytest.mark.parametrize("command", [SEARCH, WALKS], ids=["search", "simulate"])
@pytest.mark.parametrize("example", ["two_phase_commit", "primary_backup", "token_ring"])
def test_no_exception_of_a_predicate_passes(example, command, tmp_path) -> None:
    (source, own), file = planted(example), tmp_path / "model.py"
    codes = {}
    for name in EXCEPTIONS:
        raises = f"if len(moved) > ALLOWED:\n                raise {name}\n            return True"
        codes[name] = exit_code(command, file, source + own.replace(VERDICT, raises))
    assert codes.pop("KeyboardInterrupt") == 130
    assert {name: code for name, code in codes.items() if code not in (2, 3, 12)} == {}


@pytest.mark.parametrize("command", [SEARCH, WALKS], ids=["search", "simulate"])
def test_no_misspelt_flag_passes(command, tmp_path) -> None:
    command += " --property few_move"
    source = "".join(planted("two_phase_commit"))
    for word in "--model", "--set", "--property", "MOST", "few_move", "Planted":
        for other in misspellings(word):
            assert exit_code(command.replace(word, other), tmp_path / "m.py", source) in (2, 12)


def test_no_slip_in_a_model_passes_a_replay(tmp_path) -> None:
    (source, own), file = planted("two_phase_commit"), tmp_path / "model.py"
    log = tmp_path / "run.jsonl"
    log.write_text('{"process": 1, "action": "prepared"}\n')
    command = f"replay {log} --model FILE:Planted --set MOST=0"
    assert exit_code(command.replace("MOST=0", "MOST=1"), file, source + own) == 0
    assert exit_code(command, file, source + own) == 12
    for old, new in slips_in_source():
        assert exit_code(command, file, source + own.replace(old, new)) in (2, 3, 12), new


def line(node, term, role, entries, commit):
    return {"node": node, "term": term, "role": role, "from": 1, "entries": entries} | commit


TRACES = {
    "two leaders": [line(node, 1, "leader", [[1, "x"]], {"commit": 1}) for node in "ab"],
    "two commits": [
        line("a", 1, "leader", [[1, "x=1"]], {"commit": 1}),
        line("b", 2, "leader", [[2, "x=2"]], {"commit": 1}),
    ],
    "a lost commit": [
        line("a", 1, "leader", [[1, "x"]], {"commit": 1}),
        line("c", 1, "follower", [[1, "x"]], {"commit": 1}),
        line("b", 2, "leader", [], {"commit": 0}),
    ],
    "logs that do not match": [
        line("a", 1, "leader", [[1, "x"], [1, "y"]], {"commit": 1}),
        line("b", 1, "follower", [[1, "x"], [1, "z"]], {"commit": 1}),
    ],
}
SYNONYMS = {"entries": "log", "commit": "commit_index", "role": "state", "node": "id"}


@pytest.mark.parametrize("name", TRACES)
def test_no_misspelt_field_of_a_trace_passes(name, tmp_path) -> None:
    text, file = "\n".join(map(json.dumps, TRACES[name])), tmp_path / "run.jsonl"
    assert exit_code("check-trace FILE", file, text) == 12
    slips = {'"log" alone': re.sub('"from": 1, "entries"', '"log"', text)}
    for word in "node", "term", "role", "from", "entries", "commit", "leader":
        for other in *misspellings(word), SYNONYMS.get(word, "other"):
            slips[f"{word} as {other}"] = text.replace(f'"{word}"', f'"{other}"')
    codes = {slip: exit_code("check-trace FILE", file, wrong) for slip, wrong in slips.items()}
    assert [slip for slip, code in codes.items() if code not in (2, 3, 12)] == []
