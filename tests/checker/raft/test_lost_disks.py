"""``--with lost-disk``: its scenarios and its flags. ``test_mutants`` kills its mutants."""

import json
from dataclasses import replace
from inspect import getmembers, isfunction
from pathlib import Path
from sys import monitoring

import pytest

from model_check import Reductions, check
from model_check.cli.command_line import main
from model_check.raft.bounds import flags
from model_check.raft.lost_disk.driver import Driver, Rules
from model_check.raft.lost_disk.model import LostDiskModel
from model_check.raft.lost_disk.scenarios import SCENARIOS, Machine
from model_check.raft.mutants import every
from model_check.reporting.limits import Limits
from spec.messages import PreVote, PreVoteResponse
from spec.recovery import divergence, fencing, identity, protocol, replacement
from spec.recovery.replacement import response_for_lost_partner
from spec.state import Index, ServerId, Term

MUTANTS = [mutant for mutant in every() if mutant.scenario]
QUICK_SCENARIOS = {
    "grow",
    "split",
    "restored",
    "longer-list",
    "stuck",
    "stranger",
    "duplicate",
    "stale-pair",
    "upgrade-learner",
    "slow-identity",
    "waiting",
    "waiting-stranger",
    "cluster-id",
    "predecessor",
    "twin",
    "two-leaders",
    "summary",
}
Capture = pytest.CaptureFixture[str]


def long_if(is_long: bool) -> list[pytest.MarkDecorator]:
    return [pytest.mark.long] * is_long


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=long_if(name not in QUICK_SCENARIOS)) for name in SCENARIOS]
)
def test_scenario_is_exhausted_and_reaches_its_listed_witnesses_and_goals(name: str) -> None:
    scenario = SCENARIOS[name]
    result = check(LostDiskModel(scenario), workers=2)
    assert (result.result, result.exit_code, result.refuted) == ("exhausted", 0, ())
    reached = [t.property.name for t in result.witnesses if not t.holds]
    reached += [goal.name for goal in result.goals if goal.holds and goal.applicable]
    assert sorted(reached) == sorted(scenario.reaches)


def test_every_property_beyond_figure_3_kills_a_mutant() -> None:
    figure_3 = {"election_safety", "leader_append_only", "log_matching", "state_machine_safety"}
    names = {p.name for p in LostDiskModel(SCENARIOS["pair"]).properties()}
    assert names - figure_3 <= {mutant.noticed_by for mutant in MUTANTS}


@pytest.mark.slow
def test_the_scenarios_reach_every_rule() -> None:
    """Each function of ``spec.recovery`` runs early in the search of some scenario."""
    modules = divergence, fencing, identity, protocol, replacement
    members = [member for module in modules for member in getmembers(module, isfunction)]
    functions = [f for name, f in members if name != "__annotate__"]  # Python's own
    left = {f.__code__ for f in functions if f.__module__.startswith("spec.recovery")}

    def on_start(code, _):
        left.discard(code)
        return monitoring.DISABLE

    monitoring.use_tool_id(tool := monitoring.PROFILER_ID, "rules")
    monitoring.register_callback(tool, monitoring.events.PY_START, on_start)
    monitoring.set_events(tool, monitoring.events.PY_START)
    try:
        for name in *QUICK_SCENARIOS, "init", "rollback", "upgrade-race", "faults-takeover":
            check(
                LostDiskModel(SCENARIOS[name]),
                workers=1,
                limits=Limits(states=300),
            )
    finally:
        monitoring.free_tool_id(tool)
    assert sorted(code.co_name for code in left) == []


def test_reductions_do_not_change_property_and_witness_results() -> None:
    model = LostDiskModel(SCENARIOS["stranger"])
    results = [check(model), check(model, reductions=Reductions(obsolete=False, domination=False))]
    reduced, less_reduced = (
        {t.property.name: (t.holds, t.applies()) for t in r.tallies} for r in results
    )
    assert reduced == less_reduced


def test_bootstrap_false_prevents_a_second_cluster() -> None:
    result = check(LostDiskModel(replace(SCENARIOS["grow"], bootstrap_after_loss=(False,))))
    assert result.result == "exhausted"
    assert result.missing_witnesses == ("second_cluster_commits",)


def test_survivor_of_a_pair_assumes_the_pre_vote_of_its_partner() -> None:
    """The model runs without pre-votes."""
    survivor = Driver(SCENARIOS["pair"], 1, Rules()).new_directory().server
    request = PreVote(
        term=Term(1), candidate_id=ServerId(1), last_log_index=Index(0), last_log_term=Term(0)
    )
    granted = PreVoteResponse(term=Term(1), vote_granted=True)
    assert response_for_lost_partner(survivor, {ServerId(2)}, ServerId(2), request) == granted
    assert response_for_lost_partner(survivor, set(), ServerId(2), request) is None


# --- The command line ---------------------------------------------------------------------------


@pytest.fixture
def two_scenarios(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(flags, "SCENARIOS", {n: SCENARIOS[n] for n in ("longer-list", "stranger")})


@pytest.mark.usefixtures("two_scenarios")
def test_one_command_explores_all_scenarios(tmp_path: Path, capsys: Capture) -> None:
    assert main(["--with", "lost-disk", "--json", str(tmp_path / "out.json")]) == 0
    printed = capsys.readouterr().out
    assert all(bound in printed for bound in SCENARIOS["stranger"].bounds())
    assert printed.endswith("(exhausted)\n")
    found = json.loads((tmp_path / "out.json").read_text())
    assert list(found["scenarios"]) == ["longer-list", "stranger"]
    assert found["states"] == sum(each["states"] for each in found["scenarios"].values())


@pytest.mark.usefixtures("two_scenarios")
def test_a_stopped_scenario_is_not_reported_as_exhausted(capsys: Capture) -> None:
    assert main(["--with", "lost-disk", "--max-states", "200", "--quiet"]) == 3
    assert capsys.readouterr().out.endswith("is incomplete (--scenario stranger)\n")


def test_a_counterexample_names_incarnations(capsys: Capture) -> None:
    assert main(["--mutant", "D01"]) == 12
    printed = capsys.readouterr().out
    assert "S1' in {S1'}" in printed
    assert str(Machine(1).incarnation(1)) not in printed


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("--with lost-disk --terms 2", "--terms does not apply to lost-disk"),
        ("--with lost-disk,snapshot", "cannot be combined with snapshot"),
        ("--with lost-disk --refinement", "--refinement does not apply"),
        ("--with lost-disk --mutant B01", "does not apply to lost-disk"),
        ("--with lost-disk --property log_matching", "needs a --scenario"),
        ("simulate --with lost-disk", "needs a --scenario"),
        ("--scenario pair", "--scenario needs --with lost-disk"),
    ],
)
def test_flags_that_do_not_apply_are_refused(arguments: str, error: str, capsys: Capture) -> None:
    assert main(arguments.split()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert error in line


def test_with_all_does_not_include_lost_disks() -> None:
    assert not flags.scenarios_of(flags.parse("--with all"))
