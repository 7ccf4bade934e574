"""The Hypothesis stateful test of ``impl.testing``: the store passes, and failures are readable."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest
from click.testing import CliRunner
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from impl.testing.__main__ import main
from impl.testing.stateful import StoreMachine, check, replay
from tests.mutants import find, patched_copy
from tests.support.processes import ROOT


def test_store_passes_a_short_seeded_stateful_run() -> None:
    check(examples=2, steps=10, seed=0)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_store_passes_seeded_stateful_runs(seed) -> None:
    check(examples=5, seed=seed)


@pytest.mark.slow
def test_stateful_failure_prints_a_short_reproducer_and_the_requests(tmp_path) -> None:
    def python(root, *words):
        environment = os.environ | {"PYTHONPATH": str(root)}
        command = [sys.executable, *words]
        return subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True)

    with patched_copy(find("entry-applied-twice").patches, ("impl", "spec")) as root:
        failure = python(root, "-m", "impl.testing", "--steps", "8", "--seed", "1").stderr
        assert "not linearizable" in failure
        assert re.search(r" s  .*(APPEND|INCR|SET) .* -> ", failure)
        program = failure.partition("To reproduce it:")[2].rpartition("failed with")[0]
        assert program.count("state.") <= 3
        (pasted := tmp_path / "pasted.py").write_text(f"{program}\ntest_failure()\n")
        assert "not linearizable" in python(root, pasted).stderr
    assert python(ROOT, pasted).returncode == 0


class Toy(RuleBasedStateMachine):
    """Fails when it is opened and then pushed twice."""

    is_open, pushes = False, 0

    @rule(noise=st.integers())
    def idle(self, noise) -> None:
        pass

    @rule()
    def open(self) -> None:
        self.is_open = True

    @precondition(lambda self: self.is_open)
    @rule()
    def push(self) -> None:
        self.pushes += 1

    @invariant()
    def holds(self) -> None:
        assert self.pushes < 2, "pushed twice"


def test_stateful_cli_shrinks_a_failure_and_respects_preconditions() -> None:
    result = CliRunner().invoke(main, ["--machine", f"{__name__}:Toy", "--seed", "1"])
    assert result.exit_code == 1
    steps = [line.strip() for line in result.output.splitlines() if "state." in line]
    assert steps == ["state.open()", "state.push()", "state.push()"]


@pytest.mark.slow
def test_the_programs_in_the_manual_run() -> None:
    page = (ROOT / "docs/internals/testing.md").read_text(encoding="utf-8")
    simulation, subclass = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    exec(simulation, {})
    exec(subclass, names := {})
    names["test_scripts"]()


def test_stateful_cli_rejects_an_unknown_machine() -> None:
    result = CliRunner().invoke(main, ["--machine", "nowhere:Nothing"])
    assert (result.exit_code, "No module named 'nowhere'" in result.output) == (2, True)


def test_two_node_cluster_survives_replacing_both_disks_in_turn() -> None:
    with replay(StoreMachine) as state:
        state.start(size=2, seed=0)
        state.replace_disk(node=1, downtime=0, wait=0.01)
        state.write(node=2, command="SET", key="t1", wait=0.05)
        state.replace_disk(node=2, downtime=0, wait=0.8)


def test_grown_cluster_survives_replacing_its_first_members_disk() -> None:
    with replay(StoreMachine) as state:
        state.start(size=1, seed=0)
        state.add_member(as_learner=False, wait=0.8)
        state.replace_disk(node=1, downtime=2, wait=0.8)


def test_removed_initial_members_that_restart_empty_violate_no_invariant() -> None:
    with replay(StoreMachine) as state:
        state.start(size=3, seed=0)
        state.remove_member(node=1, replace=False, wait=0.8)
        state.remove_member(node=1, replace=False, wait=0.8)
        state.restart_removed_nodes(empty=True, wait=0.8)


def test_a_node_with_a_new_disk_is_ready_only_as_a_voter() -> None:
    with replay(StoreMachine) as state:
        state.start(size=3, seed=0)
        state.disk_fault(fault="slow_disk", node=1, lasts=20, variant=1, wait=0.1)
        state.replace_disk(node=2, downtime=0, wait=0.8)
        state.add_member(as_learner=True, wait=0.8)
        state.busy_clients(wait=0.8)


def test_a_stale_copy_is_fenced_after_restarts() -> None:
    with replay(StoreMachine) as state:
        state.start(size=3, seed=0)
        state.lasting_fault(fault="stale_copy", node=1)
