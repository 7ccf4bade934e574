"""Lazy imports and annotations change no verdict, in models, nodes and the rules of ``spec``."""

import re
import shutil
import subprocess
import sys

import pytest

from tests.checker.raft.test_foreign_nodes import check
from tests.support.checker.foreign_nodes import edited
from tests.support.processes import ROOT

needs_lazy = pytest.mark.skipif(sys.version_info < (3, 15), reason="it needs lazy imports")
MODEL = """
from model_check import AnyState, Model, Outcome, Property
{imports}

class Worker(Model):
    processes = (0,)

    def __init__(self, most: Unknown = 3) -> Unknown: ...
    def initial_states(self) -> Unknown: return [(IDLE,)]
    def actions(self, process: Unknown, state: Unknown): return ["reset"]
    def act(self, process, state, action: Unknown) -> Unknown: return Outcome(state=Mode("idle"))

    def properties(self) -> Unknown:
        def is_idle(state: Unknown) -> Unknown: return state is IDLE
        return [Property(name="is_idle", over=(AnyState(),), predicate=is_idle)]
"""


def run(folder, *words):
    done = subprocess.run(
        [sys.executable, "-m", *words], cwd=folder, capture_output=True, text=True
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("lazy", ["", pytest.param("lazy ", marks=needs_lazy)])
def test_a_model_keeps_its_verdict(lazy, tmp_path):
    imports = f"{lazy}from tests.support.checker.tricky_values import IDLE, Mode"
    (file := tmp_path / "worker.py").write_text(MODEL.format(imports=imports), "utf-8")
    code, text = run(ROOT, "model_check", "--model", f"{file}:Worker")
    assert (code, "is_idle" in text) == (12, True), text


def test_a_node_may_have_a_read_with_an_unknown_annotation(tmp_path, capsys):
    read = "    def read(self, answer: Unknown):\n        answer(0)\n\n    def become"
    assert check(capsys, edited(tmp_path, ("    def become", read)), "--terms", "1")[0] == 12


@pytest.fixture(scope="module")
def lazy_copy(tmp_path_factory):
    """Return a copy of the checker and the rules, in which these import each other lazily."""
    folder = tmp_path_factory.mktemp("lazy")
    for package in "spec", "model_check":
        shutil.copytree(ROOT / package, folder / package)
    for file in (folder / "spec").rglob("*.py"):
        text = re.sub(
            r"^from spec\b", "lazy from spec", file.read_text("utf-8"), flags=re.MULTILINE
        )
        file.write_text(text, "utf-8")
    return folder


@needs_lazy
@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "model_check --terms 1 --log-length 1",
        "model_check --servers 2 --terms 1 --log-length 1 --profile server",
        "model_check --mutant B01",
        "model_check --mutant B07",
        "model_check.small --servers 2 --terms 1",
    ],
)
def test_the_rules_keep_their_verdict(command, lazy_copy):
    def verdict(folder):
        code, text = run(folder, *command.split())
        return (
            code,
            re.findall(r"^states [\d,]+   |WARNING.*|^holds.*|^violated.*", text, re.MULTILINE),
            text[-300:] * (code == 2),
        )

    assert verdict(lazy_copy) == verdict(ROOT)


@needs_lazy
@pytest.mark.slow
def test_an_edited_rule_still_switches_a_reduction_off(lazy_copy, tmp_path):
    shutil.copytree(lazy_copy, tmp_path, dirs_exist_ok=True)
    rule, old = tmp_path / "spec/extensions/check_quorum.py", "missed + 1 == MAX_MISSED"
    rule.write_text(rule.read_text("utf-8").replace(old, "1 + missed == MAX_MISSED"), "utf-8")
    words = "model_check --servers 2 --terms 1 --log-length 0 --with pre-vote"
    assert "count_heartbeat is new or was edited" in run(tmp_path, *words.split())[1]
