"""docs/raft.md and docs/invariants.md are generated from ``spec``, and are up to date.

Rewrite them by ``pytest -m slow tests/spec/test_generated_docs.py --rewrite-figures``.
"""

from __future__ import annotations

import ast
import inspect
import json
import re
from pathlib import Path

import pytest

import spec.raft
from model_check.cli.command_line import main
from model_check.proof.symbolic.covered_events import IMPLIED
from model_check.raft.mutants import every, find
from spec.progress import GOALS
from spec.properties.base import Tier
from spec.properties.catalog import PROPERTIES
from tests.checker.test_mutants import KILLED_ALONE
from tests.support.doc_runner import check_generated

DOCS = Path(__file__).parents[2] / "docs"
RULES = {
    # marker: the rule, the properties that guard it, and a mutant that breaks it
    "State": (
        "The current term, the vote and the log are on stable storage before any response.",
        "term_never_decreases one_vote_per_term durable_before_sent",
        "B01 --servers 3 --property election_safety",
    ),
    "AppendEntries 1": (
        "Reject a request of an older term (§5.1).",
        "older_requests_are_rejected",
        "X09",
    ),
    "AppendEntries 2": (
        "Reject a request unless the log has the entry that precedes its entries (§5.3).",
        "acknowledge_only_verified log_matching",
        "B18",
    ),
    "AppendEntries 3": (
        "Delete an entry that conflicts with a new one, and all after it (§5.3).",
        "acknowledge_only_verified committed_never_cut",
        "B21",
    ),
    "AppendEntries 4": (
        "Append the entries that are missing.",
        "acknowledge_only_verified log_matching",
        "X13 --servers 2 --terms 2 --log-length 2 --property log_matching",
    ),
    "AppendEntries 5": (
        "Commit as far as the leader has, but no further than the entries of this request.",
        "followers_commit_as_told followers_commit_all_told state_machine_safety",
        "B49",
    ),
    "RequestVote 1": (
        "Reject a request of an older term (§5.1).",
        "older_requests_are_rejected term_never_decreases",
        "B15",
    ),
    "RequestVote 2": (
        "Grant one vote a term, to a candidate whose log is at least as up-to-date (§5.2, §5.4).",
        "one_vote_per_term due_votes_are_given leader_completeness",
        "B07",
    ),
    "All servers 1": (
        "Apply committed entries to the state machine, in order (§5.3).",
        "state_machine_can_follow state_machine_safety",
        "E27",
    ),
    "All servers 2": (
        "Adopt a newer term from any message, and become a follower (§5.1).",
        "newer_terms_are_adopted term_never_decreases",
        "L24",
    ),
    "Followers 1": (
        "Respond to the requests of candidates and leaders (§5.2).",
        "leaders_are_answered due_votes_are_given",
        "L27",
    ),
    "Followers 2": (
        "Become a candidate after an election timeout without a leader or a vote (§5.2).",
        "elections_ask_all election_timeout_runs_on",
        "L28",
    ),
    "Candidates 1": (
        "Start an election: next term, vote for self, new timeout, request all votes (§5.2).",
        "elections_ask_all election_timeout_begins_again election_safety",
        "B04",
    ),
    "Candidates 2": (
        "Become leader with the votes of a majority (§5.2).",
        "elected_by_a_quorum votes_are_counted",
        "X06 --property election_safety",
    ),
    "Candidates 3": (
        "Become a follower when the leader of the term is heard (§5.2).",
        "leader_is_recognised one_vote_per_term",
        "B05",
    ),
    "Candidates 4": (
        "Start another election after an election timeout (§5.2).",
        "elections_ask_all leader_can_be_elected",
        "L01",
    ),
    "Leaders 1": (
        "Send heartbeats when elected, and whenever idle (§5.2).",
        "new_leader_announces_itself heartbeats_reach_all",
        "L11",
    ),
    "Leaders 2": (
        "Append a client's command, and respond when it is applied (§5.3).",
        "leader_append_only requests_are_answered",
        "X11",
    ),
    "Leaders 3": (
        "Send a follower the entries from its nextIndex on (§5.3).",
        "missing_entries_are_sent entries_are_sent_again log_matching_sent",
        "X15",
    ),
    "Leaders 3a": (
        "On success, raise the follower's nextIndex and matchIndex (§5.3).",
        "acknowledgements_are_counted match_index_truthful",
        "B26",
    ),
    "Leaders 3b": (
        "On a log mismatch, lower nextIndex and retry (§5.3).",
        "rejection_goes_back next_index_above_match_index",
        "X14",
    ),
    "Leaders 4": (
        "Commit an entry of the current term once a majority has stored it (§5.3, §5.4).",
        "commit_by_current_term committed_on_a_quorum whole_log_is_committed",
        "B31",
    ),
}
HEADINGS = {
    Tier.SAFETY: "Safety",
    Tier.SUPPORTING: "Supporting invariants",
    Tier.CONFORMANCE: "Conformance",
    Tier.PROGRESS: "Progress",
}


def marked_functions() -> dict[str, str]:
    """Return the function of spec/raft.py in which each rule is marked, in the file's order."""
    source = inspect.getsource(spec.raft)
    found = {}
    for node in ast.parse(source).body:
        if isinstance(node, ast.FunctionDef):
            for line in ast.get_source_segment(source, node).splitlines():
                if line.lstrip().startswith("# ["):
                    found |= dict.fromkeys(re.findall(r"\[([\w ]+)\]", line), node.name)
    return found


def test_every_rule_of_figure_2_is_marked_and_guarded() -> None:
    assert marked_functions().keys() == RULES.keys()
    names = {each.name for each in (*PROPERTIES, *GOALS)}
    assert all(set(guards.split()) <= names for _, guards, _ in RULES.values())


def counterexample(marker: str, flags: str, folder: Path) -> tuple[str, str]:
    """Return the cell and the section that show what happens when a rule is broken."""
    diagram, report = folder / "trace.mmd", folder / "result.json"
    words = ["--mutant", *flags.split(), "--workers", "1", "--quiet"]
    assert main([*words, "--trace", str(diagram), "--json", str(report)]) != 0, flags
    result, mutant = json.loads(report.read_text()), find(flags.split()[0])
    violated = result["violated"] or result["dead_end"]["goal"]
    cell = f"[{mutant.name}](#{marker.lower().replace(' ', '-')}) violates `{violated}`"
    section = (
        f"### {marker}\n\nMutant {mutant.name}: {mutant.title}. "
        f"`python -m model_check --mutant {flags}`\n\n```mermaid\n{diagram.read_text()}```"
    )
    return cell, section


@pytest.mark.slow
def test_the_page_of_rules_is_current(pytestconfig, tmp_path) -> None:
    rows = ["| Rule | What it says | Function | Guarded by | If it is broken |", "|---" * 5 + "|"]
    functions, sections = marked_functions(), []
    for marker, (rule, guards, flags) in RULES.items():
        cell, section = counterexample(marker, flags, tmp_path)
        guarded = ", ".join(f"`{name}`" for name in guards.split())
        rows.append(f"| {marker} | {rule} | `{functions[marker]}` | {guarded} | {cell} |")
        sections.append(section)
    parts = ["\n".join(rows), "## The shortest counterexample for each rule", *sections]
    check_generated(DOCS / "raft.md", "\n\n".join(parts), pytestconfig)


def code_of(predicate) -> str:
    """Return the source of a predicate without its decorator and its docstring."""
    source = inspect.getsource(predicate)
    return re.sub(r' *""".*?"""\n', "", source[source.index("\ndef ") + 1 :], count=1, flags=re.S)


def test_the_page_of_properties_is_current(pytestconfig) -> None:
    killed = {m.noticed_by: m.name for m in reversed(every()) if not m.scenario}
    killed |= {name: mutant for name, (mutant, _) in KILLED_ALONE.items()}
    killed.setdefault("disk_follows_server", "X01")
    docs = dict(re.findall(r'= "(\w+)"\n +"""(.*?)"""', inspect.getsource(Tier), re.S))

    def evidence(name: str) -> str:
        is_goal = name in {goal.name for goal in GOALS}
        return "proved" if name in (*IMPLIED, "log_matching") and not is_goal else "model-checked"

    def row(name: str, statement: str, paper: str, thesis: str) -> str:
        return f"| `{name}` | {statement} | {paper}; {thesis} | {evidence(name)} | {killed[name]} |"

    parts = []
    for tier, heading in HEADINGS.items():
        members = [each for each in PROPERTIES if each.tier is tier]
        parts += [f"## {heading}", " ".join(docs[tier].split())]
        if tier is Tier.SAFETY:
            parts += [
                f"### {p.title}\n\n{p.statement}\n\n```py\n{code_of(p.predicate)}```\n\n"
                f"{p.paper}; {p.thesis}. {evidence(p.name).capitalize()}. Kills {killed[p.name]}."
                for p in members
            ]
            continue
        rows = ["| Property | Statement | Source | Evidence | Kills |", "|---" * 5 + "|"]
        rows += [row(p.name, p.statement, p.paper, p.thesis) for p in members]
        rows += [row(g.name, g.sentence, g.paper, g.thesis) for g in GOALS if tier is Tier.PROGRESS]
        parts.append("\n".join(rows))
    check_generated(DOCS / "invariants.md", "\n\n".join(parts), pytestconfig)
