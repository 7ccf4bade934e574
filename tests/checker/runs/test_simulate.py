"""``simulate``: random walks, repeatable by their seed, whose counterexamples are minimised."""

import pytest

from model_check.cli.command_line import main
from model_check.raft.bounds.setup import Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.mutants import find, load
from model_check.runs.simulation import simulate

pytestmark = pytest.mark.slow

WIDE = Setup(servers=5, terms=8, log_length=6)


@pytest.mark.parametrize(("runs", "unmet"), [(15, 4), pytest.param(150, 0, marks=pytest.mark.long)])
def test_random_walks_at_large_bounds_reach_witnesses_and_find_no_violation(
    runs: int, unmet: int
) -> None:
    found = simulate(RaftModel(WIDE), runs=runs, depth=400, seed=1)
    assert found.trace is None
    assert found.steps == runs * 400
    assert found.moves > found.steps // 8
    assert sum(walks == 0 for _, walks in found.witnesses) <= unmet


def test_the_same_seed_gives_the_same_random_walks() -> None:
    first, second, other = (
        simulate(RaftModel(WIDE), runs=5, depth=100, seed=seed) for seed in (3, 3, 4)
    )
    assert first == second
    assert first.moves != other.moves


@pytest.mark.parametrize("name", ["B03", "B07", "B31", "B49"])
def test_counterexamples_are_minimised(name: str) -> None:
    bounds = Setup(servers=3, terms=4, log_length=3)
    found = simulate(RaftModel(bounds, rules=load(find(name))), runs=2000, depth=200, seed=2)
    assert found.trace is not None
    assert found.trace.violation is not None
    # The shortest counterexamples to these have 3 to 9 state-changing steps.
    assert found.trace.length <= 25


def test_the_command_prints_the_seed_first_and_a_histogram(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["simulate", "--servers", "3", "--runs", "4", "--depth", "30", "--seed", "5"]) == 0
    out = capsys.readouterr().out
    assert out.splitlines()[0].endswith("seed 5")
    assert "the search is not exhaustive" in out
    assert "steps in a walk  walks" in out
    assert main(["simulate", "--mutant", "B03", "--servers", "3", "--runs", "500"]) == 12
    assert "minimised" in capsys.readouterr().out
    assert main(["simulate", "--runs", "0"]) == 2
