"""A run that the explorer of an earlier release has saved opens with its steps and its faults."""

from model_check.cli.raft.selection import begin_run
from model_check.explorer.page_data import Explorer
from model_check.explorer.scenarios import Scenario
from tests.promises.record_release import DATA


def test_a_saved_run_keeps_its_setup_its_steps_and_its_faults():
    saved = (DATA / "4206a29c-scenario.txt").read_text(encoding="utf-8")
    run = Explorer(begin_run, Scenario(setup="--servers 2")).answer({"path": saved})
    assert (run["setup"], run["faults"]) == ("--servers 3 --terms 2", "1x2.3x0-1.3x2")
    assert run["path"].splitlines() == saved.splitlines()[2:]
    assert run["looks"][run["states"][-1][0]]["title"] == "leader, term 1"
