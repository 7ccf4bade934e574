"""``--set`` values are parsed correctly or rejected, and output works in any encoding."""

import os
import subprocess
import sys

import pytest

from tests.support.checker.imports import main
from tests.support.doc_runner import ROOT

BODY = """
    processes = (0,)
    def initial_states(self):
        print("value:", repr({value}))
        return [(0,)]
"""
PLACES = {
    "constant": "V = {default}\nclass M(Model):" + BODY.format(value="V"),
    "attribute": "class M(Model):\n    V = {default}" + BODY.format(value="self.V"),
    "argument": "class M(Model):\n    def __init__(self, V={default}): self.v = V"
    + BODY.format(value="self.v"),
}


@pytest.fixture(params=PLACES)
def run_with(request, tmp_path, capsys):
    def run_with(default, text):
        source = PLACES[request.param].format(default=default)
        (tmp_path / "m.py").write_text(f"from model_check import Model\n{source}")
        code = main(["--model", str(tmp_path / "m.py"), "--set", f"V={text}", "--workers", "1"])
        return code, "".join(capsys.readouterr())

    return run_with


@pytest.mark.parametrize(
    ("default", "text", "value"),
    [
        ("('x',)", "{b,a}", ("b", "a")),
        ("('x',)", "[a, b]", ("a", "b")),
        ("('x',)", "a,b", ("a", "b")),
        ("('x',)", "{}", ()),
        ("range(3)", "[1,true,null]", (1, True, None)),
        ("frozenset('xy')", "{a}", frozenset("a")),
        ("((1, 2),)", "[[3,4]]", ((3, 4),)),
        ("{'x': 0}", "{a: 1}", {"a": 1}),
        ("None", "[a,b]", ["a", "b"]),
        ("'x'", "a,b", "a,b"),
        ("'x'", "[a-z]", "[a-z]"),
        ("'x'", "two words", "two words"),
        ("True", "FALSE", False),
    ],
)
def test_a_setting_is_converted_to_the_type_of_its_default(run_with, default, text, value):
    assert f"value: {value!r}\n" in run_with(default, text)[1]


@pytest.mark.parametrize(
    ("default", "text"),
    [
        ("('x',)", "ab"),
        ("('x',)", "3"),
        ("('x',)", "{a b}"),
        ("tuple('xy')", "ab"),
        ("{'x': 0}", "{a}"),
        ("None", "[a"),
    ],
)
def test_a_setting_of_the_wrong_type_is_rejected(run_with, default, text):
    code, output = run_with(default, text)
    assert (code, output.count("\n")) == (2, 1)
    assert output.startswith(f"model_check: --set V={text}: ")


@pytest.mark.skipif(sys.version_info < (3, 15), reason="needs frozendict")
def test_a_setting_replaces_a_frozendict_by_a_frozendict(run_with):
    assert "value: frozendict({'a': 1})\n" in run_with("frozendict(x=0)", "{a: 1}")[1]
    code, output = run_with("frozendict(x=0)", "3")
    assert code == 2
    assert "give a frozendict, such as {a: 1, b: 2}" in output


@pytest.mark.parametrize("encoding", ["ascii", "cp1252"])
def test_characters_that_the_terminal_cannot_encode_are_escaped(tmp_path, encoding):
    (tmp_path / "log").write_text('{"node": 2, "event": "\\u4e16"}')
    command = "replay", "--model", "examples/lock_server.py:Fenced", tmp_path / "log"
    done = subprocess.run(
        [sys.executable, "-m", "model_check", *command],
        cwd=ROOT,
        env={**os.environ, "PYTHONIOENCODING": encoding},
        capture_output=True,
        check=False,
    )
    assert done.returncode == 12
    assert b"P2: ask \\u2192 " in done.stdout
    assert b"\\u4e16" in done.stdout
