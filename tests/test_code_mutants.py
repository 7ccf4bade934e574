"""The mutants in ``tests/mutants`` apply to the sources; ``make check-all`` kills each one."""

from pathlib import Path

import pytest

from tests import mutants
from tests.mutants import FOUND_AT_RANDOM, KILLED_BY_A_TEST, ROOT, apply, find, names, run_mutant

WITH_A_TEST = names(KILLED_BY_A_TEST)


@pytest.mark.parametrize("name", [*WITH_A_TEST, *names(FOUND_AT_RANDOM)])
def test_a_mutant_applies_to_the_sources_and_its_test_exists(name: str, tmp_path: Path) -> None:
    mutant = find(name)
    assert mutant.patches
    for file in {patch.file for patch in mutant.patches}:
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).write_bytes((ROOT / file).read_bytes())
    apply(mutant.patches, tmp_path)
    for file in tmp_path.rglob("*.py"):
        compile(file.read_bytes(), file, "exec")
    if name in WITH_A_TEST:
        file, *_, test = mutant.noticed_by.partition("[")[0].split("::")
        assert f"def {test}(" in (ROOT / file).read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("test", "killed", "message"),
    [
        ("test_answer", True, "killed: two is three: FAILED test_it.py::test_answer - assert 3"),
        ("test_nothing", False, "SURVIVED: two is three: 1 passed"),
        ("test_never_green", False, "the test fails without the mutant: FAILED"),
    ],
)
def test_a_mutant_is_killed_only_by_a_test_that_passes_without_it(
    test: str, killed: bool, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "it.py").write_text("TWO = 2\n")
    (tmp_path / "test_it.py").write_text(
        "from it import TWO\n\n"
        "def test_answer(): assert TWO == 2\n"
        "def test_nothing(): assert TWO\n"
        "def test_never_green(): assert not TWO\n"
    )
    (tmp_path / KILLED_BY_A_TEST).mkdir()
    (tmp_path / KILLED_BY_A_TEST / "bad.toml").write_text(
        f'title = "two is three"\nnoticed_by = "test_it.py::{test}"\n'
        '[[patch]]\nfile = "it.py"\nold = "2"\nnew = "3"\n'
    )
    monkeypatch.setattr(mutants, "ROOT", tmp_path)
    monkeypatch.setattr(mutants, "FILES", tmp_path)
    found, line = run_mutant("bad")
    assert (found, message in line) == (killed, True), line
    assert (tmp_path / "it.py").read_text() == "TWO = 2\n"
