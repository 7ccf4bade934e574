"""``check-trace``: Figure 3 on a run of any Raft, against all pairs, mutants and two real ones."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import zlib
from collections import defaultdict
from dataclasses import replace
from itertools import combinations, product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from impl.testing import Operator, simulate
from model_check import ModelError, check_trace
from model_check.cli.command_line import main
from model_check.explorer.search_from_scenario import check_after
from model_check.raft.model.properties import server_in
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.mutants import every, load
from spec import invariants
from spec.log import base_index, base_term, compact, last_index, splice, term_at
from spec.properties.base import Step
from spec.properties.history_variables import Applied, Committed, Elected, facts, initial_server
from spec.state import Command, Entry, Follower, IndexOf, Leader, Snapshot
from tests.support.doc_runner import ROOT

FIGURE_3 = {prop.name for prop in invariants.FIGURE_3}
CORRECT = [
    {"node": "a", "term": 1, "role": "leader", "from": 1, "entries": [[1, "é"], [1, {"k": 1.5}]]},
    {"node": "b", "term": 1, "from": 1, "entries": [[1, "é"]]},
    {"node": "a", "commit": 1},
    {"node": "b", "term": 2, "role": "leader"},
    {"node": "b", "from": 2, "entries": [[2, None]]},
    {"node": "a", "term": 2, "role": "follower", "from": 2, "entries": [[2, None]]},
    {"node": "b", "commit": 2, "snapshot": [1, 1]},
    {"node": "a", "commit": 2},
]
LOST = [*CORRECT, {"node": "c", "term": 3, "role": "leader", "from": 1, "entries": [[1, "é"], 1]}]


def text_of(lines, **options):
    return "".join(json.dumps(line, ensure_ascii=False, **options) + "\n" for line in lines)


def line_of(server):
    """Return the whole state of a server of ``spec`` as a line."""
    log = server.log
    return {
        "node": server.server_id,
        "term": server.current_term,
        "role": type(server.role).__name__,
        "commit": server.commit_index,
        "snapshot": [base_index(log), base_term(log)],
        "from": base_index(log) + 1,
        "entries": [
            [e.term, zlib.crc32(e.payload.data)] if isinstance(e.payload, Command) else [e.term, 0]
            for e in log.entries
        ],
    }


# --- The properties -------------------------------------------------------------------------------


def test_a_correct_run_is_compared_under_every_property():
    result = check_trace(CORRECT)
    assert (bool(result), result.violations) == (True, {})
    assert {name for name, count in result.comparisons.items() if count} == FIGURE_3
    assert "cannot show other runs" in result.verdict


@pytest.mark.parametrize(
    ("last", "name", "earlier", "meanings"),
    [
        (
            {"node": "c", "term": 1, "role": "LEADER"},
            "election_safety",
            1,
            ["is elected in term 1"] * 2,
        ),
        (
            {"node": "b", "from": 2, "entries": [[2, "other"]]},
            "leader_append_only",
            7,
            ["entry 2 = [2, null]", 'entry 2 = [2, "other"]'],
        ),
        (
            {"node": "c", "from": 1, "entries": [2, [2, None]]},
            "log_matching",
            5,
            ["after an entry of term 1", "after an entry of term 2"],
        ),
        (LOST[-1], "leader_completeness", 7, ["entry 2 = [2, null]", "entry 2 of term 1"]),
        (
            {"node": "c", "snapshot": [2, 1]},
            "state_machine_safety",
            7,
            ["entry 2 = [2, null]", "entry 2 of term 1"],
        ),
        (
            {"node": "a", "from": 2, "entries": []},
            "state_machine_safety",
            7,
            ["entry 2 = [2, null]", "no entry 2: its log ends at 1"],
        ),
    ],
)
def test_a_violation_shows_two_lines_and_the_entries_that_differ(last, name, earlier, meanings):
    result = check_trace([*CORRECT, last])
    assert not result
    lines = result.violations[name].lines
    assert [one.line for one in lines] == [earlier, 9]
    for one, meaning in zip(lines, meanings, strict=True):
        assert one.meaning.endswith(meaning)
        assert f"trace 1:{one.line}: {one.text}\n    node {one.node} {one.meaning}" in str(result)


def test_unknown_contents_do_not_hide_a_conflict_between_known_ones():
    entries = {"a": 1, "b": [1, "x"], "c": [1, "y"]}
    lines = [{"node": n, "commit": 1, "from": 1, "entries": [e]} for n, e in entries.items()]
    assert check_trace(lines[:2])
    assert check_trace(lines).violations.keys() == {"log_matching", "state_machine_safety"}


def test_long_contents_are_abbreviated_but_still_differ():
    lines = [{"node": n, "from": 1, "entries": [[1, "x" * 100_000 + n]]} for n in "ab"]
    result = check_trace(lines)
    assert len(str(result)) < 2000
    assert len({one.meaning for one in result.violations["log_matching"].lines}) == 2


def test_the_verdict_names_the_properties_that_a_trace_gives_nothing_to_compare():
    result = check_trace({**line, "role": "StateLeader"} for line in CORRECT)
    assert "not compared: election_safety, leader_append_only, leader_completeness" in str(result)
    assert check_trace([]).exit_code == check_trace(CORRECT[:1]).exit_code == 3


@st.composite
def runs(draw):
    """Draw steps of three servers that follow no rule, each with its line."""
    servers, steps = {i: initial_server(i, ()) for i in range(3)}, []
    for _ in range(draw(st.integers(1, 12))):
        before = servers[draw(st.sampled_from([*servers]))]
        log, kind = before.log, draw(st.sampled_from(["role", "log", "log", "commit", "snapshot"]))
        if kind == "role":
            role = draw(st.sampled_from([Leader(next_index=IndexOf(()), match_index=None), None]))
            term = before.current_term + draw(st.integers(0, 2))
            after, fields = replace(before, current_term=term, role=role or Follower()), ["role"]
        elif kind == "log":
            first = max(last_index(log) + 1 - draw(st.integers(0, 2)), base_index(log) + 1)
            payloads = st.sampled_from([Command(data=data) for data in (b"x", b"x", b"x", b"y")])
            new = st.builds(Entry, term=st.integers(1, 2), payload=payloads)
            log = splice(log, first, tuple(draw(st.lists(new, max_size=2))))
            after, fields = replace(before, log=log), ["from", "entries"]
        elif kind == "commit":
            commit = draw(st.integers(base_index(log), last_index(log) + 1))
            after, fields = replace(before, commit_index=commit), ["commit"]
        else:
            index = min(before.commit_index, last_index(log))
            covered = {"last_included_index": index, "last_included_term": term_at(log, index)}
            log = compact(log, Snapshot(**covered, configuration=None, data=b""))
            after, fields = replace(before, log=log), ["snapshot"]
        line = {key: line_of(after)[key] for key in ["node", "term", *fields]}
        if kind == "log":
            line |= {"from": first, "entries": line["entries"][first - line["from"] :]}
        servers[after.server_id] = after
        steps.append((Step(before, None, after, ()), line))
    return steps


def violated_by_any_pair(steps):
    """Evaluate the properties on all states of all times, and on all facts."""
    states, history = [step.after for step in steps], defaultdict(list)
    for step in steps:
        for fact in facts(replace(step.before, commit_index=0), step.after, ()):
            history[type(fact)].append(fact)
    elections = [(a, b) for a, b in combinations(history[Elected], 2) if a != b]
    cases = {
        "election_safety": elections,
        "leader_append_only": [(step,) for step in steps],
        "log_matching": combinations([state.log for state in states], 2),
        "leader_completeness": product(history[Committed], history[Elected]),
        "state_machine_safety": product(history[Applied], states),
    }
    return {
        name
        for name, pairs in cases.items()
        if any(getattr(invariants, name)(*pair) is False for pair in pairs)
    }


@pytest.mark.slow
@settings(max_examples=300)
@given(runs())
def test_a_violation_is_found_exactly_if_all_pairs_have_one_in_any_order_of_the_nodes(run):
    for length in range(1, len(run) + 1):
        steps, lines = zip(*run[:length], strict=True)
        by_node = [[line for line in lines if line["node"] == node] for node in (2, 1, 0)]
        expected = violated_by_any_pair(steps)
        for result in (check_trace(lines), check_trace(*by_node)):
            assert bool(result.violations) == bool(expected)
        if expected:
            break


# --- Files ----------------------------------------------------------------------------------------

AS_PEOPLE_WRITE = {
    "CRLF": text_of(LOST).replace("\n", "\r\n").encode(),
    "BOM": text_of(LOST).encode("utf-8-sig"),
    "concatenated BOMs": b"".join(text_of([line]).encode("utf-8-sig") for line in LOST),
    "UTF-16": text_of(LOST).encode("utf-16"),
    "Latin-1": text_of(LOST).encode("latin-1"),
    "no final newline": text_of(LOST).rstrip().encode(),
    "blank lines and padding": text_of(LOST).replace("\n", " \n\n\t").encode(),
    "zeros after a crash": text_of(LOST).encode() + bytes(500),
    "extra fields": text_of({"time": 1.5, "msg": {"a": []}, **line} for line in LOST).encode(),
    "nulls": text_of({"role": None, "snapshot": None, **line} for line in LOST).encode(),
    "quoted numbers": text_of(LOST).replace('"term": 3', '"term": "3"').encode(),
}


@pytest.mark.parametrize("form", AS_PEOPLE_WRITE)
def test_a_trace_is_read_as_people_write_it(form, tmp_path, capsys):
    (tmp_path / "run").write_bytes(AS_PEOPLE_WRITE[form])
    assert main(["check-trace", str(tmp_path / "run")]) == 12
    printed = capsys.readouterr().out
    assert printed.startswith("lines 9   nodes 3\n")
    assert printed.endswith("\nviolated: Leader Completeness (leader_completeness)\n")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_crash_may_cut_the_last_line_at_any_byte(encoding, tmp_path):
    last = '{"node": "a", "x": [true, null, -1.5e+3, "é\\u00e9\\"", {"k": {}}], "commit": 2}'
    whole, cut = (f"{text_of(CORRECT)}{end}".encode(encoding) for end in (last, "{"))
    for length in range(len(cut), len(whole)):
        (tmp_path / "run").write_bytes(whole[:length])
        result = check_trace(tmp_path / "run")
        assert result.remarks == (f"{tmp_path}/run:9 is cut short, and was skipped",)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("INFO starting", "expected a JSON object, not 'INFO starting'"),
        ("[1]", "expected a JSON object"),
        ("{'node': 'a'}", "invalid JSON: Expecting property name"),
        ('{"node": "a"} x', "invalid JSON: Extra data at column 15"),
        ('{"node": "a", "te\n{"node": "a"}', "does not end on this line"),
        ('{"term": 1}', "missing required field `node`"),
        ('{"node": "a", "term": -1}', ">= 0 - at `term`"),
        ('{"node": "a", "commit": true}', "got `bool` - at `commit`"),
        ('{"node": "a", "entries": [1]}', '"from" and "entries" must be given together'),
        ('{"node": "a", "from": 1}', '"from" and "entries" must be given together'),
        ('{"node": "a", "from": 0, "entries": [1]}', "the first index is 1"),
        ('{"node": "a", "from": 5, "entries": [1]}', "at most 3"),
        ('{"node": "a", "from": 1, "entries": [{"term": 1}]}', "at `entries[0]`"),
        ('{"node": "a", "snapshot": [0, 1]}', "[0, 0] for none"),
        pytest.param('{"node": ' + "9" * 5000 + "}", "too long", id="long number"),
    ],
)
def test_a_malformed_line_gets_the_file_the_line_and_the_cause(text, cause, tmp_path, capsys):
    (tmp_path / "run").write_text(text_of(CORRECT[:2]) + text, encoding="utf-8")
    assert main(["check-trace", str(tmp_path / "run")]) == 2
    (message,) = capsys.readouterr().err.splitlines()
    assert message.startswith(f"model_check: {tmp_path}/run:3: ")
    assert cause in message


def test_the_function_takes_python_values_and_raises_for_others():
    assert check_trace({"node": n, "from": 1, "entries": [(1, b"\xff")]} for n in (1, 2))
    with pytest.raises(ModelError, match="trace 2:1: cannot be written as JSON"):
        check_trace([], [{"node": object()}])
    with pytest.raises(ModelError, match="absent: No such file"):
        check_trace("absent")


def test_huge_indices_cost_nothing():
    lines = [{"node": n, "snapshot": [10**15, 1], "commit": 10**18} for n in "ab"]
    assert check_trace(lines)


def test_json_has_the_result_and_never_replaces_a_trace(tmp_path):
    trace, saved = tmp_path / "run", tmp_path / "result"
    trace.write_text(text_of(LOST), encoding="utf-8")
    for _ in range(2):
        assert main(["check-trace", str(trace), "--json", str(saved)]) == 12
    found = json.loads(saved.read_text(encoding="utf-8"))
    assert (found["result"], found["exit_code"], found["nodes"]) == ("violated", 12, [*"abc"])
    assert [one["line"] for one in found["violations"]["leader_completeness"]["lines"]] == [7, 9]
    assert main(["check-trace", "--json", str(trace), str(saved)]) == 2
    assert trace.read_text(encoding="utf-8") == text_of(LOST)


@pytest.mark.slow
@pytest.mark.parametrize(("files", "lines", "code"), [([], LOST, 12), (["-"], [], 3)])
def test_standard_input_is_read(files, lines, code):
    command = [sys.executable, "-m", "model_check", "check-trace", *files]
    done = subprocess.run(command, input=text_of(lines).encode(), cwd=ROOT, capture_output=True)
    assert done.returncode == code
    assert (b"<stdin>:9: " in done.stdout) == bool(lines)


# --- Mutants and real implementations -------------------------------------------------------------

QUICK = {"B01", "B07", "B19", "B32", "B49", "X11", "X13"}
HARMFUL = [
    pytest.param(harm, id=harm.name, marks=() if harm.name in QUICK else pytest.mark.long)
    for harm in (mutant.at_its_harm() for mutant in every() if not mutant.scenario)
    if harm.noticed_by in FIGURE_3
]


@pytest.mark.slow
@pytest.mark.parametrize("mutant", HARMFUL)
def test_the_counterexample_of_a_mutant_violates_the_same_property(mutant):
    model = RaftModel(mutant.setup, load(mutant))
    trace = check_after(model, mutant.schedule, only=[mutant.noticed_by]).trace
    servers = [server_in(step.outcome.state) for step in trace.steps]
    assert mutant.noticed_by in check_trace(map(line_of, filter(None, servers))).violations


@pytest.mark.slow
def test_a_run_of_our_own_server_with_power_losses_and_snapshots_has_no_violation():
    lines = []

    def trace(node, step):
        if step.after is not step.before:
            lines.append(line_of(step.after))

    async def scenario(cluster):
        await cluster.start()
        cluster.observe(trace)
        for number in range(4):
            leader, *_ = cluster.by_role()
            assert await leader.ask("SET", "key", str(number)) == b"OK"
            await leader.ask("RAFT", "COMPACT")
            leader.lose_power()
            await asyncio.sleep(5)
            leader.start()
            await asyncio.sleep(5)

    with simulate(1) as simulation:
        simulation.run(scenario(Operator(*simulation, 3)))
    result = check_trace(lines)
    assert not result.violations, str(result)
    assert all(result.comparisons.values())
    assert any(line["snapshot"] != [0, 0] for line in lines)


@pytest.mark.slow
def test_the_trace_of_pysyncobj_has_a_violation_at_the_write_that_it_loses(tmp_path):
    def lost_writes(*seed):
        command = [sys.executable, "-m", "examples.trace_pysyncobj", tmp_path / "run", *seed]
        printed = subprocess.check_output(command, cwd=ROOT, text=True, timeout=300)
        return printed.partition(":")[2].split()

    first, *_ = lost_writes()
    assert f'"{first}"' in str(check_trace(tmp_path / "run").violations["state_machine_safety"])
    assert lost_writes("1") == ["nothing"]
    assert check_trace(tmp_path / "run")
