"""The log of a program is held against a model of it (`replay --model`)."""

from __future__ import annotations

import json

import pytest

from model_check.cli.command_line import main

LOCK = "examples/lock_server.py"
LOG = """
{"node": 2, "event": "ask", "time": 17}
{"node": 3, "event": "ask", "state": ["idle", 0]}
{"node": "P0", "event": "ask", "from": 2, "state": ["held", 1]}
{"node": 2, "event": "granted", "state": ["holds", 1]}
{"node": 0, "event": "lease runs out"}
{"node": 0, "event": "ask", "from": 3, "state": ["held", 2]}
{"node": 3, "event": "granted"}
{"node": 3, "event": "write", "level": "info"}
{"node": 2, "event": "write"}
{"node": 1, "event": "write", "state": ["storage", 2]}
""".strip()
LATE = '{"node": 1, "event": "write", "state": ["storage", 1]}'


@pytest.fixture
def replay(tmp_path, capsys):
    def replay(name, *lines):
        log = tmp_path / "program.log"
        log.write_text("\r\n".join(lines), encoding="utf-8-sig")
        code = main(["replay", "--model", name if ":" in name else f"{LOCK}:{name}", str(log)])
        return code, "".join(capsys.readouterr())

    return replay


def test_a_log_that_a_run_explains_is_replayed(replay):
    code, said = replay("Fenced", *LOG.splitlines(), "")
    assert (code, "10 steps" in said) == (0, True)
    assert "not judged: time, level" in said


def test_the_first_line_that_no_run_explains_is_named(replay):
    code, said = replay("Fenced", *LOG.splitlines(), LATE)
    assert code == 12
    assert "line 11" in said
    assert "P1: [write, 1] → [storage, 2]" in said


def test_a_log_of_a_run_that_violates_a_property_is_a_finding(replay):
    code, said = replay("Unfenced", *LOG.splitlines(), LATE)
    assert (code, said.splitlines()[-1]) == (12, "violated: no_old_write")


def test_what_a_line_leaves_open_may_be_either(replay):
    """Which client was granted the lock shows only when one of them writes."""
    lines = [{"node": 2, "event": "ask"}, {"node": 3, "event": "ask"}]
    lines += [{"node": 0, "event": "ask"}, {"event": "granted"}, {"node": 3, "event": "write"}]
    assert replay("Fenced", *map(json.dumps, lines))[0] == 0
    assert replay("Fenced", *map(json.dumps, [*lines, {"node": 2, "event": "write"}]))[0] == 12


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("granted to 2", "line 1 of the log is no JSON object: granted to 2"),
        ("", "the log is empty"),
        ("[1]", "line 1 of the log is no JSON object"),
        ('{"level": "info"}', "line 1 of the log names neither a process nor a step"),
    ],
)
def test_a_line_that_says_nothing_is_refused(replay, line, said):
    code, told = replay("Fenced", line)
    assert code == 2
    assert said in told


def test_a_step_may_be_given_as_a_value_and_beside_a_sentence(replay):
    lines = [*LOG.splitlines()[:-1], '{"node": 1, "message": ["write", 2]}']
    lines[0] = '{"node": 2, "action": "ask", "msg": "asks for the lock"}'
    assert replay("Fenced", *lines)[0] == 0
    assert replay("Fenced", *lines[:-1], '{"node": 1, "message": ["write", 3]}')[0] == 12


def test_threads_are_named_as_processes_are(replay):
    model = "examples/filter_lock.py:Filter"
    lines = ['{"thread": 1}', '{"process": 1, "memory": [[0, 1, 0], [0, 0, 0]]}']
    assert replay(model, *lines)[0] == 0
    assert replay(model, '{"thread": 2}', lines[1])[0] == 12


def test_numbers_of_the_system_are_not_taken_for_processes(replay):
    noise = '"process": 4711, "thread": 140083, "level": "INFO"'
    assert replay("Fenced", f'{{{noise}, "node": 2, "event": "ask"}}')[0] == 0
    assert replay("Fenced", f'{{{noise}, "node": 0, "event": "ask"}}')[0] == 12
    assert replay("Fenced", f'{{{noise}, "node": 9, "event": "ask"}}')[0] == 12
    assert replay("Fenced", '{"process": 1, "node": 2, "event": "ask"}')[0] == 0
    assert replay("Fenced", '{"thread": 140083, "event": "ask"}')[0] == 0
    threads = "examples/filter_lock.py:Filter"
    assert replay(threads, '{"process": 4711, "thread": 1}')[0] == 0
    assert replay(threads, '{"thread": 140083}')[0] == 12
