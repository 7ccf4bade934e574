"""All provers take their flags, write their JSON and choose their exit code in one way."""

import json

import pytest

from model_check.cli.command_line import main
from model_check.cli.prove.report import Report


@pytest.mark.parametrize(
    ("statuses", "code"),
    [
        (["proved", "proved"], 0),
        (["exported"], 0),
        (["exported", "unknown"], 3),
        (["proved", "unknown"], 3),
        (["unknown", "refuted", "proved"], 12),
    ],
)
def test_the_worst_status_decides_the_exit_code(statuses, code) -> None:
    report = Report(statuses=statuses, proved="", exported="", seconds=0, fields={})
    assert report.exit_code == code


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--timing --sessions", "--sessions cannot be combined with --timing"),
        ("--sessions --only open", "--only cannot be combined with --sessions"),
        ("--code --list", "--list cannot be combined with --code"),
        ("--code --mutants --export out", "--mutants cannot be combined with --code --export"),
        ("--timing --json r --export out", "--json cannot be combined with --timing --export"),
        ("--mutant B01", "--mutant needs --code"),
    ],
)
def test_a_flag_of_another_prover_is_refused(words, message, tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    assert main(["prove", *words.split()]) == 2
    assert capsys.readouterr().err == f"model_check: {message}\n"


def test_an_export_claims_no_proof(tmp_path, capsys) -> None:
    result = tmp_path / "result.json"
    words = ["--theory", "quorums", "--export", str(tmp_path), "--json", str(result)]
    assert main(["prove", *words]) == 0
    assert "proved" not in capsys.readouterr().out.replace(str(tmp_path), "")
    assert {o["status"] for o in json.loads(result.read_text())["obligations"]} == {"exported"}
