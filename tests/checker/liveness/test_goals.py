"""Goal checking reports a dead end exactly when one exists, with a shortest trace."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from examples.two_phase_commit import Manager, State, TwoPhaseCommit
from model_check import Goal, Limits, Model, Outcome, Reductions, Result, check
from model_check.cli.command_line import main
from model_check.core.reductions import NONE
from model_check.raft.bounds.setup import Membership, Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.mutants import find, load
from model_check.reporting.exit_codes import EXIT_DEAD_END
from tests.support.checker.reached_state_summaries import ALL_REDUCTIONS
from tests.support.checker.reference_search import Reference

pytestmark = pytest.mark.slow


def compare(model, result: Result) -> None:
    """Assert that a result matches the dead ends of the reference search."""
    dead = Reference(model, with_facts=False).dead_ends
    assert (result.dead_end is None) == (not dead)
    if result.dead_end:
        assert result.exit_code == EXIT_DEAD_END
        assert result.dead_end.trace.length == min(dead.values())
        key = result.dead_end.goal.name, result.dead_end.states
        assert dead[key] == min(dead.values())
    else:
        assert all(goal.holds for goal in result.goals)


# --- Raft ---------------------------------------------------------------------------------------

TINY = [
    (1, 2, 2, "paper"),
    (1, 2, 2, "server"),
    (2, 2, 1, "paper"),
    (2, 1, 1, "server"),
    pytest.param((3, 1, 1, "paper"), marks=pytest.mark.long),
]


@pytest.mark.parametrize("bounds", TINY, ids=str)
def test_raft_has_no_dead_end(bounds: tuple[int, int, int, str]) -> None:
    servers, terms, log_length, profile = bounds
    model = RaftModel(Setup(servers=servers, terms=terms, log_length=log_length, profile=profile))
    result = check(model)
    assert result.exit_code == 0
    compare(model, result)
    assert all(goal.applicable for goal in result.goals if log_length)


DEAD_END_MUTANTS = [
    ("B10", 2, 2, 1),
    ("B16", 2, 2, 1),
    ("B35", 1, 2, 2),
    ("X19", 2, 2, 1),
    ("L01", 2, 2, 1),
    ("L02", 2, 2, 1),
    ("L03", 3, 1, 0),
    ("L04", 3, 1, 1),
    ("L07", 3, 1, 0),
]


@pytest.mark.parametrize("row", DEAD_END_MUTANTS, ids=lambda row: row[0])
def test_dead_ends_of_mutants_match_the_reference_search(row: tuple[str, int, int, int]) -> None:
    name, servers, terms, log_length = row
    bounds = Setup(servers=servers, terms=terms, log_length=log_length)
    model = RaftModel(bounds, rules=load(find(name)))
    result = check(model, only=[goal.name for goal in model.goals()])
    assert result.result == "dead end"
    compare(model, result)


def test_a_mutant_that_needs_all_servers_has_a_dead_end_with_one_server_down() -> None:
    def needs_all(name: str, log_length: int) -> Result:
        bounds = Setup(servers=3, terms=1, log_length=log_length)
        model = RaftModel(bounds, rules=load(find(name)))
        return check(model, only=[goal.name for goal in model.goals()])

    for result in (needs_all("L03", 0), needs_all("L04", 1)):
        assert result.dead_end is not None
        assert sum(state is None for state in result.dead_end.states) == 1
        assert " down." in str(result.trace)


@pytest.mark.parametrize("reductions", ALL_REDUCTIONS, ids=str)
def test_reductions_do_not_change_the_verdict_on_goals(reductions: Reductions) -> None:
    model = RaftModel(Setup(servers=2, terms=2, log_length=1))
    full, other = check(model), check(model, reductions=reductions)
    for a, b in zip(full.goals, other.goals, strict=True):
        assert (a.holds, a.shortest) == (b.holds, b.shortest)
        if reductions.symmetry:
            assert (a.judged, a.applicable) == (b.judged, b.applicable)


def test_goals_hold_with_membership_changes() -> None:
    setup = Setup(servers=3, terms=2, log_length=3, membership=Membership())
    result = check(RaftModel(setup), workers=2)
    assert result.exit_code == 0
    assert all(goal.applicable for goal in result.goals)


# --- Random protocols ---------------------------------------------------------------------------


@dataclass(frozen=True)
class Table:
    """A transition table: (process, state, cause) -> next state, messages to the next process."""

    delivered: dict[tuple[int, int, str], tuple[int, str]]
    taken: dict[tuple[int, int, str], tuple[int, str]]
    progress: dict[tuple[int, ...], int]
    asked: dict[tuple[int, ...], int]
    otherwise: int | None
    """The progress value required in states that ``asked`` does not list."""


class Random(Model[int, str, str, None]):
    """A ring of processes whose steps and goal are defined by a ``Table``."""

    def __init__(self, table: Table, processes: int, allowed: str, down: bool) -> None:
        self.processes = tuple(range(processes))
        self.table = table
        self.allowed = allowed
        self.may_be_down = down

    def initial_states(self) -> list[tuple[int, ...]]:
        """Start every process in state 0."""
        return [tuple(0 for _ in self.processes)]

    def _outcome(self, process: int, after: int, sends: str) -> Outcome[int, str, None]:
        following = (process + 1) % len(self.processes)
        return Outcome(state=after, sends=tuple((following, m) for m in sends))

    def actions(self, process: int, state: int) -> Sequence[str]:
        """Return the actions that the table lists for this state."""
        return [a for p, s, a in self.table.taken if (p, s) == (process, state)]

    def act(self, process: int, state: int, action: str) -> Outcome[int, str, None]:
        """Look up the outcome of an action."""
        return self._outcome(process, *self.table.taken[process, state, action])

    def deliver(
        self, process: int, state: int, source: int, message: str
    ) -> Outcome[int, str, None]:
        """Look up the outcome of a delivery."""
        return self._outcome(
            process, *self.table.delivered.get((process, state, message), (state, ""))
        )

    def goals(self) -> list[Goal]:
        """Return a goal whose required and reached progress values come from the table."""

        def named(states: tuple[int | None, ...]) -> tuple[int, ...]:
            return tuple(-1 if s is None else s for s in states)

        return [
            Goal(
                name="random",
                allows=lambda action: action in self.allowed,
                asked=lambda s: self.table.asked.get(named(s), self.table.otherwise),
                reached=lambda s: self.table.progress.get(named(s)),
                down=(frozenset(), *([frozenset({0})] if self.may_be_down else [])),
            )
        ]


class Explicit(Random):
    """``Random`` with ``may_end`` overridden, which selects the unreduced search."""

    def may_end(self, states: tuple[int, ...]) -> bool:
        """Allow a run to end in any state, as the default does."""
        return True


@st.composite
def random_models(draw: st.DrawFn) -> Random:
    """Draw a model with a partial table; a message without an entry is ignored."""
    processes = draw(st.integers(2, 3))
    who, states = st.integers(0, processes - 1), st.integers(0, 2)
    causes = st.sampled_from("ab")
    effects = st.tuples(states, st.sampled_from(["", "a", "b", "ab"]))
    tuples = st.tuples(*[st.integers(-1, 2)] * processes)
    table = Table(
        delivered=draw(
            st.dictionaries(st.tuples(who, states, causes), effects, min_size=6, max_size=18)
        ),
        taken=draw(st.dictionaries(st.tuples(who, states, causes), effects, min_size=2)),
        progress=draw(st.dictionaries(tuples, st.integers(0, 3), max_size=12)),
        asked=draw(st.dictionaries(tuples, st.integers(0, 3), max_size=8)),
        otherwise=draw(st.sampled_from([None, 0, 1])),
    )
    allowed = draw(st.sampled_from(["", "a", "ab"]))
    return Random(table, processes, allowed, draw(st.booleans()))


@settings(max_examples=60, deadline=None)
@given(random_models())
def test_dead_ends_of_random_protocols_match_the_reference_search(model: Random) -> None:
    compare(model, check(model))
    size = len(model.processes)
    compare(model, check(Explicit(model.table, size, model.allowed, model.may_be_down)))


# --- Another protocol ---------------------------------------------------------------------------


class WithGoals(TwoPhaseCommit):
    """Two-phase commit with a goal that holds (``decides``) and one that fails (``all_know``)."""

    def __init__(self, *names: str, resend: bool = False) -> None:
        super().__init__(2)
        self.names = names
        self.resend = resend

    def actions(self, process: int, state: State) -> list[str]:
        """Return the actions; with ``resend``, the manager can repeat its decision."""
        offered = super().actions(process, state)
        if self.resend and isinstance(state, Manager) and state.decided:
            offered = [*offered, "aborted"]
        return offered

    def goals(self) -> list[Goal]:
        """Return the selected goals: the manager can decide, and all can learn the decision."""

        def decided(states: tuple[State | None, ...]) -> bool:
            return isinstance(states[0], Manager) and states[0].decided

        def all_know(states: tuple[State | None, ...]) -> bool:
            return decided(states) and not {"working", "prepared"} & {*states[1:]}

        possible = {
            "decides": Goal(
                name="decides",
                asked=lambda states: True if not decided(states) else None,
                reached=decided,
                down=(frozenset(), frozenset({1}), frozenset({2})),
            ),
            "all_know": Goal(name="all_know", asked=lambda _: True, reached=all_know),
        }
        return [possible[name] for name in self.names]


@pytest.mark.parametrize("reductions", ALL_REDUCTIONS, ids=str)
def test_the_transaction_manager_can_always_decide(reductions: Reductions) -> None:
    model = WithGoals("decides")
    result = check(model, reductions=reductions)
    assert result.exit_code == 0
    (goal,) = result.goals
    assert (goal.shortest, goal.longest, goal.searched) == (1, 1, goal.applicable)
    compare(model, result)


@pytest.mark.parametrize("reductions", ALL_REDUCTIONS, ids=str)
def test_two_phase_commit_blocks_when_the_decision_is_lost(reductions: Reductions) -> None:
    model = WithGoals("decides", "all_know")
    result = check(model, reductions=reductions)
    assert result.exit_code == EXIT_DEAD_END
    compare(model, result)
    text = str(result.trace)
    assert "all_know" in text
    assert "unreachable from here if all messages are lost" in text


def test_the_depth_of_a_dead_end_is_the_length_of_its_run_without_reductions_too() -> None:
    result = check(WithGoals("all_know"), reductions=NONE)
    assert (result.result, result.depth) == ("dead end", result.trace.length)


def test_a_goal_that_needs_three_processes_is_reached_by_the_complete_search() -> None:
    class Ring(Model[int, str, str, None]):
        """A message goes from 0 to 1 to 2 to 0, so no two-party round trip reaches the goal."""

        processes = (0, 1, 2)

        def initial_states(self) -> list[tuple[int, ...]]:
            return [(0, 0, 0)]

        def actions(self, process: int, state: int) -> list[str]:
            return ["begin"] if process == 0 and state == 0 else []

        def act(self, process: int, state: int, action: str) -> Outcome[int, str, None]:
            return Outcome(state=0, sends=((1, "go"),))

        def deliver(
            self, process: int, state: int, source: int, message: str
        ) -> Outcome[int, str, None]:
            return Outcome(state=1 if process == 0 else 0, sends=(((process + 1) % 3, "go"),))

        def goals(self) -> list[Goal]:
            return [Goal(name="round", asked=lambda _: 1, reached=lambda states: states[0])]

    result = check(Ring())
    assert result.exit_code == 0
    assert result.goals[0].searched == 1


def test_a_goal_that_names_a_process_refutes_the_symmetry() -> None:
    class AsymmetricGoal(WithGoals):
        def goals(self) -> list[Goal]:
            def of_one(states: tuple[State | None, ...]) -> bool | None:
                return True if states[1] == "working" else None

            return [Goal(name="favourite", asked=of_one, reached=lambda states: True)]

    class AsymmetricDown(WithGoals):
        def goals(self) -> list[Goal]:
            (goal,) = WithGoals("decides").goals()
            return [Goal(name="down", asked=goal.asked, reached=goal.reached, down=goal.down[:2])]

    for model in (AsymmetricGoal(), AsymmetricDown()):
        result = check(model)
        assert [r.failure.reduction for r in result.refuted] == ["symmetry"]
        assert "the same after renaming" in result.refuted[0].text
        assert result.exit_code == 0


# --- Reports ------------------------------------------------------------------------------------


def test_a_goal_search_that_hits_the_state_limit_does_not_pass() -> None:
    result = check(WithGoals("all_know"), limits=Limits(states=57))
    assert result.result in ("dead end", "stopped")
    assert result.exit_code != 0


def test_goals_can_be_skipped_or_checked_alone() -> None:
    model = WithGoals("decides", "all_know")
    assert check(model, with_goals=False).exit_code == 0
    assert check(model, only=["decides"]).exit_code == 0
    assert check(model, only=["consistent"]).goals == ()
    assert check(model, only=["all_know"]).exit_code == EXIT_DEAD_END


def test_a_dead_end_has_its_own_exit_code(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    trace, out = tmp_path / "trace.txt", tmp_path / "out.json"
    assert main(["--mutant", "L01", "--trace", str(trace), "--json", str(out)]) == EXIT_DEAD_END
    text = capsys.readouterr().out
    assert trace.read_text(encoding="utf-8").strip() in text
    assert (
        "A leader can be elected (leader_can_be_elected): "
        "unreachable from here if all messages are lost" in text
    )
    assert "\ndead end: A leader can be elected" in text
    found = json.loads(out.read_text(encoding="utf-8"))
    assert (found["result"], found["exit_code"]) == ("dead end", EXIT_DEAD_END)
    assert found["dead_end"]["goal"] == "leader_can_be_elected"
    assert set(found["dead_end"]["states"]) == {"S1", "S2"}
    assert not found["goals"]["leader_can_be_elected"]["holds"]
    assert found["goals"]["leader_can_commit"]["judged"] > 0
    assert len(found["trace"]) == 2
    assert main(["--mutant", "L01", "--no-goals", "--quiet"]) == 0
    assert main(["--mutant", "L01", "--property", "leader_can_commit", "--quiet"]) == 3
