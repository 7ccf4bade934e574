"""Trace validation of a program's log against its model (`replay --model`)."""

import json

import pytest

from tests.support.checker.imports import MODELS, main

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
    def replay(name, *lines, flags=()):
        log = tmp_path / "program.log"
        log.write_text("\r\n".join(lines), encoding="utf-8-sig")
        model = name if ":" in name else f"{LOCK}:{name}"
        code = main(["replay", "--model", model, str(log), *flags])
        return code, "".join(capsys.readouterr())

    return replay


def test_a_log_that_matches_a_run_of_the_model_is_accepted(replay):
    code, output = replay("Fenced", *LOG.splitlines(), "")
    assert (code, "10 steps" in output) == (0, True)
    assert "not checked: time, level" in output


def test_the_first_log_line_that_matches_no_run_is_reported(replay):
    code, output = replay("Fenced", *LOG.splitlines(), LATE)
    assert code == 12
    assert "line 11" in output
    assert "P1: [write, 1] → [storage, 2]" in output


def test_a_property_violation_in_a_logged_run_is_reported(replay):
    code, output = replay("Unfenced", *LOG.splitlines(), LATE)
    assert (code, output.splitlines()[-1]) == (12, "violated: no_old_write")


def test_details_that_a_line_omits_match_any_value(replay):
    """The log reveals which client got the lock only when that client writes."""
    lines = [{"node": 2, "event": "ask"}, {"node": 3, "event": "ask"}]
    lines += [{"node": 0, "event": "ask"}, {"event": "granted"}, {"node": 3, "event": "write"}]
    assert replay("Fenced", *map(json.dumps, [*lines, {"node": 1, "from": 3}]))[0] == 0
    assert replay("Fenced", *map(json.dumps, [*lines, {"node": 2, "event": "write"}]))[0] == 12


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("granted to 2", "line 1 of the log is not a JSON object: granted to 2"),
        ("", "the log is empty"),
        ("[1]", "line 1 of the log is not a JSON object"),
        ('{"level": "info"}', "line 1 of the log names neither a process nor a step"),
    ],
)
def test_an_empty_or_malformed_log_is_rejected(replay, line, error):
    code, output = replay("Fenced", line)
    assert code == 2
    assert error in output


def test_a_log_line_may_give_its_step_as_a_json_value_or_beside_free_text(replay):
    lines = [*LOG.splitlines()[:-1], '{"node": 1, "message": ["write", 2]}']
    lines[0] = '{"node": 2, "action": "ask", "msg": "asks for the lock"}'
    assert replay("Fenced", *lines)[0] == 0
    assert replay("Fenced", *lines[:-1], '{"node": 1, "message": ["write", 3]}')[0] == 12


def test_a_log_line_may_identify_a_thread_by_the_thread_or_process_key(replay):
    model = "examples/filter_lock.py:Filter"
    lines = ['{"thread": 1}', '{"process": 1, "memory": [[0, 1, 0], [0, 0, 0]]}']
    assert replay(model, *lines)[0] == 0
    assert replay(model, '{"thread": 2}', lines[1])[0] == 12


def test_os_process_and_thread_ids_are_not_mistaken_for_model_processes(replay):
    noise = '"process": 4711, "thread": 140083, "level": "INFO"'
    code, output = replay("Fenced", f'{{{noise}, "node": 2, "event": "ask"}}')
    assert code == 3
    assert output.endswith("every step follows the model; never applied: no_old_write\n")
    assert replay("Fenced", f'{{{noise}, "node": 0, "event": "ask"}}')[0] == 12
    assert replay("Fenced", f'{{{noise}, "node": 9, "event": "ask"}}')[0] == 12
    for line in '{"process": 1, "node": 2, "event": "ask"}', '{"thread": 140083, "event": "ask"}':
        assert "every step follows the model" in replay("Fenced", line)[1]
    threads = "examples/filter_lock.py:Filter"
    assert replay(threads, '{"process": 4711, "thread": 1}')[0] == 0
    assert replay(threads, '{"thread": 140083}')[0] == 12


ACKS, PETERSON = f"{MODELS}/counters.py:Acknowledges", "examples/peterson.py:Peterson"
ACK = '"node": 0, "event": "ack"'


@pytest.mark.parametrize(
    ("model", "line"),
    [
        (ACKS, f'{{{ACK}, "acks": [2, 10]}}'),
        (ACKS, f'{{{ACK}, "acks": [10, 2]}}'),
        (ACKS, f'{{{ACK}, "source": null}}'),
        (ACKS, f'{{{ACK}, "source": "main.go:41"}}'),
        (ACKS, f'{{{ACK}, "step": 1}}'),
        (ACKS, f'{{{ACK}, "state": {{"rounds": 1}}}}'),
        (ACKS, '{"source": {"file": "main.go", "line": 41}, "msg": "ack", "node": 0}'),
        (PETERSON, '{"thread": 0, "state": "write flag"}'),
        (PETERSON, '{"thread": 0, "turn": 0, "wants": [false, false]}'),
    ],
)
def test_common_logger_formats_are_accepted(replay, model, line):
    assert replay(model, line)[0] == 0


@pytest.mark.parametrize(
    ("model", "line", "reason"),
    [
        (ACKS, f'{{{ACK}, "acks": [2, 2]}}', '"acks" is [2, 2], but the model allows [10, 2]'),
        (ACKS, f'{{{ACK}, "acks": [2]}}', '"acks" is [2]'),
        (ACKS, f'{{{ACK}, "from": 0}}', '"from" is 0, but the model allows null'),
        (ACKS, f'{{{ACK}, "state": {{"rounds": true}}}}', '"state" is {"rounds": true}'),
        (ACKS, '{"node": 0, "msg": "nack"}', '"msg" is "nack", but the model allows "ack"'),
        (ACKS, '{"node": 4, "msg": "ack"}', '"node" is 4, but the model allows 0'),
        (PETERSON, '{"thread": 0, "turn": 7}', '"turn" is 7, but the model allows 0'),
    ],
)
def test_a_mismatch_names_the_key_and_shows_the_line_unchanged(replay, model, line, reason):
    code, output = replay(model, line)
    assert code == 12
    assert f"line 1: {line}\n  {reason}" in output


def test_lines_that_name_nothing_in_the_model_are_skipped_and_counted(replay):
    code, output = replay(ACKS, '{"event": "starting up"}', '{"level": "info"}', f"{{{ACK}}}")
    assert code == 0
    assert "name nothing in the model: 2\n  the first is line 1" in output


def test_a_logged_step_that_is_not_enabled_is_a_mismatch(replay):
    assert replay("Fenced", '{"event": "ask"}', '{"event": "write"}')[0] == 12


def test_lines_that_match_a_skip_pattern_are_ignored(replay):
    lines = "version 1.2", '{"node": 0, "event": "listening"}', f"{{{ACK}}}"
    assert replay(ACKS, *lines, flags=["--skip", "^[^{]", "--skip", "listening"])[0] == 0
    assert replay(ACKS, *lines, flags=["--skip", "("])[0] == 2


@pytest.mark.parametrize("paid_first", ["false", "true"])
def test_runs_that_differ_only_in_their_facts_are_both_followed(replay, paid_first):
    lines, flags = ['{"event": "grow"}'] * 2, ["--set", f"paid_first={paid_first}"]
    assert replay(f"{MODELS}/counters.py:Pays", *lines, flags=flags)[0] == 0
