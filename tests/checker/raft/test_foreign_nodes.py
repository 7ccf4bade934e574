"""Another Raft with five methods: under ``raft_machine``, and as the model of ``--node``."""

import pickle
import runpy
import time
from collections import OrderedDict, deque
from importlib.util import module_from_spec, spec_from_file_location

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import model_check
from examples.my_raft import MyNode
from model_check import ModelError, RaftNode
from model_check.cli.command_line import main
from model_check.cli.common_flags import parse
from model_check.cli.explore import Options, explorer_of, flags
from model_check.cli.raft import rising_bounds
from model_check.raft.foreign_node.model import NodeModel
from model_check.raft.foreign_node.saving import Saver, text_of
from model_check.testing import raft_machine
from tests.support.checker import foreign_nodes, full_raft, full_raft_bugs
from tests.support.checker.foreign_nodes import BUGS, EMPTY_HEARTBEATS, OWN_TAIL, edited

EXAMPLE = "examples.my_raft:MyNode"
STYLES = "Ornate", "Extended", "SharesItsLog"
IN_INIT = "        self.commit = 0\n"
IN_HEARTBEAT = "        for peer in self.next_index:\n"


def run_machine(node, examples=300, **options):
    machine = raft_machine(node, **options)
    machine.run(seed=1, examples=examples)
    return machine


def module_of(file):
    spec = spec_from_file_location("node", file)
    spec.loader.exec_module(module := module_from_spec(spec))
    return module


def node_with(folder, *patches):
    return module_of(edited(folder, *patches)).MyNode


def check(capsys, node, *more):
    code = main([*more, "--node", f"{node}" if isinstance(node, str) else f"{node}:MyNode"])
    return code, "".join(capsys.readouterr())


def before(text, line):
    return text, f"        {line}\n{text}"


# --- Correct nodes ------------------------------------------------------------------------------


def test_the_example_has_the_methods_of_the_protocol():
    assert {name for name in vars(RaftNode) if not name.startswith("_")} <= vars(MyNode).keys()


@pytest.mark.slow
@pytest.mark.parametrize("node", [MyNode, *(getattr(foreign_nodes, name) for name in STYLES)])
def test_a_correct_node_passes_the_stateful_test(node):
    run_machine(node, examples=30)


@pytest.mark.slow
@pytest.mark.parametrize("examples", [10, pytest.param(2000, marks=pytest.mark.long)])
@pytest.mark.parametrize("node", full_raft.STYLES)
def test_no_optimisation_raises_a_false_alarm(node, examples):
    run_machine(node, examples)


@pytest.mark.slow
def test_the_example_is_exhausted_and_every_property_applies(capsys):
    code, text = check(capsys, EXAMPLE, "--terms", "2")
    assert (code, "13 of 13 properties hold" in text, "(exhausted)" in text) == (0, True, True)


@pytest.mark.slow
@pytest.mark.parametrize("style", STYLES)
def test_another_style_is_exhausted_in_silence(style, capsys):
    node = f"tests.support.checker.foreign_nodes:{style}"
    code, text = check(capsys, node, "--terms", "1", "--log-length", "2")
    assert (code, "timeout" in text) == (0, False), text


@pytest.mark.slow
def test_the_style_does_not_change_the_number_of_states(capsys):
    def states(node):
        return check(capsys, node, "--terms", "1")[1].partition("\nstates ")[2].split()[0]

    assert states(EXAMPLE) == states("tests.support.checker.foreign_nodes:Ornate")


@pytest.mark.slow
@pytest.mark.parametrize("patch", [OWN_TAIL, EMPTY_HEARTBEATS])
def test_each_half_of_the_last_bug_is_harmless(patch, tmp_path):
    run_machine(node_with(tmp_path, patch), examples=40)


# --- Bugs ---------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS)
def test_the_stateful_test_finds_each_bug(bug, tmp_path):
    with pytest.raises(AssertionError, match=r"(?s)is violated.*Timeline"):
        run_machine(node_with(tmp_path, *BUGS[bug]), examples=1000)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("style", "patches"),
    [
        pytest.param(style, patches, id=name)
        for style, bugs in full_raft_bugs.BY_STYLE.items()
        for name, patches in bugs.items()
        if name not in full_raft_bugs.NOT_FOUND
    ],
)
def test_the_stateful_test_finds_each_bug_of_a_full_node(style, patches, tmp_path, monkeypatch):
    monkeypatch.setattr("model_check.raft.foreign_node.shrinking.MOST_EVENTS", 0)
    node = getattr(module_of(edited(tmp_path, *patches, module=full_raft)), style)
    with pytest.raises((AssertionError, IndexError), match="Timeline"):
        run_machine(node, examples=1000)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "bounds", "violated"),
    [
        ("the vote is not saved", "", "one_vote_per_term"),
        ("a stale vote counts", "", "leader_has_majority"),
        ("a heartbeat clears the vote", "", "one_vote_per_term"),
        ("a late request cuts the log", "", "current_term_never_cut"),
        ("a reply counts for the whole log", "--log-length 2", "committed_on_a_majority"),
        ("a vote counts twice", "--servers 4 --terms 1 --log-length 0", "leader_has_majority"),
        ("Figure 8", "", "commit_by_current_term"),
    ],
)
def test_the_search_finds_a_bug(bug, bounds, violated, tmp_path, capsys):
    code, text = check(capsys, edited(tmp_path, *BUGS[bug]), *bounds.split())
    assert (code, f"({violated}) is violated" in text) == (12, True)


def test_the_search_finds_a_vote_for_a_stale_log(tmp_path, capsys):
    code, text = check(capsys, edited(tmp_path, ("if is_up_to_date and ", "if ")))
    assert (code, "(vote_for_up_to_date_log) is violated" in text) == (12, True)


def test_a_log_that_is_copied_from_the_disk_needs_saving(tmp_path, capsys):
    patch = "vote=self.vote, log=list(self.log))", "vote=self.vote)"
    assert check(capsys, edited(tmp_path, patch))[0] == 12


@pytest.mark.slow
def test_a_failure_is_shrunk_to_a_short_timeline(tmp_path):
    node = node_with(tmp_path, *BUGS["the vote is not saved"])
    with pytest.raises(AssertionError) as failure:
        run_machine(node)
    heading, _, timeline = str(failure.value).partition("Timeline, with 3 servers:\n")
    assert "One vote a term" in heading
    assert timeline.endswith("forgets its vote")
    assert len(timeline.splitlines()) < 25


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "words"),
    [
        ("a longer or a later log gets the vote", "; its log ended with entry"),
        ("a read does not wait for the no-op", "calls answer("),
        ("a snapshot leaves the state machine", "<snapshot up to "),
    ],
)
def test_a_failure_reads_in_the_terms_of_the_node(bug, words, tmp_path):
    file = edited(tmp_path, *full_raft_bugs.OF_THE_PAPER[bug], module=full_raft)
    with pytest.raises(AssertionError) as failure:
        run_machine(module_of(file).Full)
    assert words in str(failure.value)


def test_an_exception_is_a_counterexample(tmp_path, capsys):
    patch = "prev > len(self.log) or self.term_at(prev)", "self.term_at(prev)"
    code, text = check(capsys, edited(tmp_path, patch))
    assert (code, "IndexError" in text, "node.py, line" in text) == (12, True, True)
    with pytest.raises(IndexError) as failure:
        run_machine(node_with(tmp_path, patch))
    assert any("Timeline" in note for note in failure.value.__notes__)


@pytest.mark.parametrize(
    ("patch", "cause"),
    [
        (("for peer in self.peers:", "for peer in []:"), "does not call send"),
        (('"role": self.role', '"role": self.role[0]'), 'is the leader\'s, write "leader"'),
        (("self.votes.add(source)", "pass"), "does not grant or count votes"),
        (("self.log.append((self.term, command))", "pass"), "propose\\(\\) adds nothing"),
        (("self.log[prev:]", "[]"), "the followers get no entry"),
        (('"commit": self.commit', '"commit": 0'), 'no "commit" reaches'),
    ],
)
def test_a_node_that_achieves_nothing_fails_with_the_likely_cause(patch, cause, tmp_path, capsys):
    with pytest.raises(AssertionError, match=cause):
        run_machine(node_with(tmp_path, patch), examples=2)
    code, text = check(capsys, edited(tmp_path, patch), "--terms", "1")
    assert (code, cause.replace("\\", "") in " ".join(text.split())) == (3, True), text


# --- The faults ---------------------------------------------------------------------------------

SAVE, REPLY = "            self.persist()\n", '            self.send(source, ("vote", self.term))\n'
REPLIES_FIRST = SAVE + REPLY, REPLY + SAVE
NOT_SAVED = "        self.persist()\n        verified", "        verified"


def fails_in_both(node, words, capsys, *bounds):
    """Require the same violation from the search and from the test, and return both reports."""
    code, found = check(capsys, node, *bounds)
    node = node if isinstance(node, str) else f"{node}:MyNode"
    assert (code, main(["test-node", node, "--seed", "1"])) == (12, 12), found
    tested = capsys.readouterr().out
    assert words in found
    assert words in tested
    return found, tested


def test_a_crash_falls_between_a_message_and_a_write(tmp_path, capsys):
    fails_in_both(edited(tmp_path, REPLIES_FIRST), "stores_before_sending = True", capsys)


def test_a_driver_may_store_before_it_sends(tmp_path, capsys):
    patch = "    def become", "    stores_before_sending = True\n\n    def become"
    assert check(capsys, edited(tmp_path, REPLIES_FIRST, patch), "--terms", "1")[0] == 0
    run_machine(node_with(tmp_path, REPLIES_FIRST, patch), examples=10)


def test_the_disk_does_not_follow_memory(tmp_path, capsys):
    aliases = (
        ("log=list(self.log))", "log=self.log)"),
        ('list(disk.get("log", []))', "disk.get('log', [])"),
    )
    fails_in_both(edited(tmp_path, NOT_SAVED, *aliases), "is violated", capsys)


def test_a_message_to_oneself_may_be_late(capsys):
    fails_in_both(f"{foreign_nodes.__name__}:AsksItself", "(election_safety) is violated", capsys)


# --- Verdicts -----------------------------------------------------------------------------------


def test_a_follower_that_never_catches_up_is_a_stall(tmp_path, capsys):
    node = edited(tmp_path, ("self.next_index[source] = prev\n", "return\n"))
    assert main(["test-node", f"{node}:MyNode", "--seed", "1"]) == 14
    assert "No progress" in capsys.readouterr().out


@pytest.mark.slow
def test_most_examples_commit_in_several_terms(capsys):
    case = raft_machine(MyNode).TestCase
    case.settings = settings(case.settings, max_examples=40, derandomize=True)
    case().runTest()
    counts = {line[7:]: int(line[:6]) for line in capsys.readouterr().out.splitlines()}
    assert counts["committed commands in several terms"] > 20


def test_a_no_op_leaves_room_for_a_command(capsys):
    node = f"{foreign_nodes.__name__}:CannotPropose"
    assert check(capsys, node)[0] == 12
    code, text = check(capsys, node, "--terms", "1", "--log-length", "1")
    assert (code, "never seen: a committed command" in text) == (3, True)


def test_one_term_is_no_verdict_by_default(capsys, monkeypatch):
    monkeypatch.setattr(rising_bounds, "FOR_A_VERDICT", rising_bounds.Budget(10**6, 1000))
    code, text = check(capsys, EXAMPLE, "--quiet")
    assert (code, "only one term was exhausted" in text) == (3, True), text


@pytest.mark.slow
def test_the_default_verdict_names_its_bounds_and_depends_on_no_machine(capsys, monkeypatch):
    def verdict(*more):
        code, text = check(capsys, EXAMPLE, *more)
        assert "reached: a committed command, a later leader" in text
        return code, text.partition("\nholds")[2].splitlines()[0]

    bounds = "terms 2, entries in a log 1; and terms 2, entries in a log 2, candidates S1 and S2"
    code, text = verdict("--workers", "2")
    assert (code, f"the bounds: servers 3; {bounds} in turn" in text) == (0, True), text
    monkeypatch.setattr(time, "process_time", lambda real=time.process_time: 50 * real())
    assert verdict("--workers", "1") == (code, text)


@pytest.mark.slow
def test_a_node_with_a_no_op_and_pre_vote_holds_by_default(capsys):
    code, text = check(capsys, f"{full_raft.__name__}:PreVote")
    assert (code, "reached: a committed command, a later leader" in text) == (0, True), text


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["a refusal counts as a vote", "a pre-vote counts in the election"]
)
def test_the_default_search_finds_a_bug_in_a_node_with_pre_vote(name, tmp_path, capsys):
    file = edited(tmp_path, *full_raft_bugs.OF_ALL_SWITCHES[name], module=full_raft)
    assert check(capsys, f"{file}:PreVote")[0] == 12


@pytest.mark.slow
@pytest.mark.parametrize("node", [MyNode, full_raft.CheckQuorum, full_raft.Snapshots])
def test_cores_lose_no_state_of_a_node(node):
    def states(search):
        seen = set()
        model = NodeModel(node, 3, 1, 1)
        calls = model.nodes.calls
        model.nodes.calls = lambda *step: seen.add(step[1].saved.value[1][0]) or calls(*step)
        assert model_check.check(search(model), workers=1).is_exhausted
        return {text_of(each[1]) for each in seen}

    assert states(lambda model: model) >= states(NodeModel.without_shortcuts)


# --- Optional methods ---------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "violated"), [("ReadsAlone", "reads_are_fresh"), ("Misapplies", "machines_agree")]
)
def test_what_clients_see_is_checked(name, violated, capsys):
    fails_in_both(f"{foreign_nodes.__name__}:{name}", f"({violated}) is violated", capsys)


def with_methods(folder, text):
    return edited(folder, ("    def become", f"    {text}\n\n    def become"))


def both_tools(capsys, file):
    """Return the exit codes and the output of a short test, and of a small search."""
    tested = main(["test-node", f"{file}:MyNode", "--examples", "1"]), capsys.readouterr().out
    return zip(tested, check(capsys, file, "--terms", "1"), strict=True)


def test_a_read_of_another_kind_is_left_alone_and_named(tmp_path, capsys):
    codes, texts = both_tools(capsys, with_methods(tmp_path, "def read(self, key): raise KeyError"))
    assert codes == (0, 0)
    assert all("its one parameter is named answer" in text for text in texts)


def test_a_node_that_answers_no_read_does_not_pass(tmp_path, capsys):
    codes, texts = both_tools(capsys, with_methods(tmp_path, "def read(self, answer): pass"))
    assert codes == (14, 3)
    assert all("No read is answered" in text for text in texts)


def test_even_one_example_takes_every_action(tmp_path, capsys):
    names = [f"act_{number}" for number in range(40)]
    methods = f"extra_actions = {names}\n    {' = '.join(names[:-1])} = lambda self: None\n"
    file = with_methods(tmp_path, f"{methods}    def {names[-1]}(self): raise KeyError")
    assert next(both_tools(capsys, file)) == (12, 12)


def test_an_action_beyond_the_bounds_leaves_a_search_inconclusive(tmp_path, capsys):
    method = "def leap(self): self.receive('S1', ('vote', self.term + 5))"
    file = with_methods(tmp_path, f"extra_actions = ['leap']\n    {method}")
    code, text = check(capsys, file, "--terms", "1")
    assert (code, "never seen: leap()" in text) == (3, True), text


# --- Refusals -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("patches", "words"),
    [
        ([before(IN_INIT, "self.guard = {'a': __import__('threading').Lock()}")], "self.guard.a "),
        (
            [before(IN_HEARTBEAT, "self.due = __import__('time').time_ns()")],
            "self.due of MyNode is",
        ),
        ([before(IN_INIT, "self.due = __import__('random').random()")], "not deterministic"),
        ([before(IN_INIT, "self.n = 0"), before(IN_HEARTBEAT, "self.n += 1")], "self.n of MyNode"),
        (
            [
                before(IN_HEARTBEAT, "self.seen.add(self.name)"),
                ("    def become", "    seen = set()\n    def become"),
            ],
            "MyNode.seen has changed",
        ),
        ([("def heartbeat", "async def heartbeat")], "needs a method heartbeat"),
        ([('"commit":', '"commit_index":')], "state() has 'commit_index'"),
        ([('"vote": self.vote', '"vote": 1')], "give a name, or None"),
        ([('"term": self.term', '"term": "one"')], "Expected `int"),
        ([("self, name: str, peers", "self, peers")], "MyNode(name, peers, disk, send) raised"),
    ],
)
def test_a_node_that_cannot_be_checked_is_refused_in_one_line(patches, words, tmp_path, capsys):
    code, text = check(capsys, edited(tmp_path, *patches), "--quiet")
    assert (code, words in text, text.count("\n")) == (2, True, 1), text


def test_the_stateful_test_takes_what_cannot_be_saved(tmp_path):
    patch = before(IN_INIT, "self.guard = __import__('threading').Lock()")
    run_machine(node_with(tmp_path, patch), examples=3)
    with pytest.raises(ModelError, match="lacks 'commit'"):
        run_machine(node_with(tmp_path, ('"commit": self.commit, ', "")), examples=3)


def test_an_attribute_can_be_left_out(tmp_path, capsys):
    state = "    def __getstate__(self):\n        return vars(self) | {'n': 0}\n\n    def become"
    patches = before(IN_INIT, "self.n = 0"), before(IN_HEARTBEAT, "self.n += 1")
    node = edited(tmp_path, *patches, ("    def become", state))
    assert check(capsys, node, "--terms", "1")[0] == 0


@pytest.mark.parametrize(
    "words", ["--with snapshot", "--profile server", "--mutant B01", "--variant", "--set NONE=1"]
)
def test_a_flag_of_our_own_raft_is_refused(words, capsys):
    code, text = check(capsys, EXAMPLE, *words.split())
    assert (code, text.count("\n")) == (2, 1), text


# --- Other commands -----------------------------------------------------------------------------


@pytest.mark.slow
def test_a_counterexample_is_drawn_rerun_and_explored(tmp_path, capsys):
    node = edited(tmp_path, *BUGS["Figure 8"])
    for name in ("run.svg", "run.logs.svg", "run.itf.json", "run.json", "test_run.py"):
        assert check(capsys, node, "--trace", str(tmp_path / name))[0] == 12
    assert "becomes leader of term 2" in (tmp_path / "run.svg").read_text("utf-8")
    assert "commit_by_current_term" in (tmp_path / "run.logs.svg").read_text("utf-8")
    page = explorer_of(
        parse(Options, flags, ["--node", f"{node}:MyNode", str(tmp_path / "run.json")])
    )
    assert "Commit only by an entry" in str(page.answer({}))
    test = runpy.run_path(str(tmp_path / "test_run.py"))["test_commit_by_current_term"]
    with pytest.raises(AssertionError):
        test()
    edited(tmp_path)
    test()


@pytest.mark.slow
def test_random_walks_find_a_bug(tmp_path, capsys):
    walks = "simulate", "--seed", "1", "--runs", "30"
    assert check(capsys, EXAMPLE, *walks)[0] == 0
    assert check(capsys, edited(tmp_path, *BUGS["the vote is not saved"]), *walks)[0] == 12


# --- Saving -------------------------------------------------------------------------------------


@st.composite
def graphs(draw):
    """Return a list of containers, which hold plain values and each other."""
    makers = st.sampled_from([list, dict, deque, OrderedDict, lambda: foreign_nodes.Link(0)])
    nodes = [make() for make in draw(st.lists(makers, min_size=1, max_size=5))]
    plain = st.sampled_from([0, 1, True, 1.0, "a", b"a", None, (), foreign_nodes.Kind.vote])
    for node in nodes:
        for number in range(draw(st.integers(0, 3))):
            value = draw(plain | st.sampled_from(range(len(nodes))).map(nodes.__getitem__))
            value = (value, 7) if draw(st.booleans()) else value
            if isinstance(node, dict):
                node[number] = value
            else:
                getattr(node, "waiting", node).append(value)
    return nodes


@settings(max_examples=200, derandomize=True, database=None)
@given(graphs())
def test_a_restored_graph_is_like_a_copy_by_pickle(graph):
    def shape(value, seen):
        if not isinstance(value, list | dict | deque | tuple | foreign_nodes.Link):
            return type(value), value
        if not isinstance(value, tuple):
            if id(value) in seen:
                return seen[id(value)]
            seen[id(value)] = len(seen)
        parts = value.values() if isinstance(value, dict) else getattr(value, "waiting", value)
        return type(value), [shape(part, seen) for part in parts]

    saver = Saver()
    restored = saver.restore(saved := saver.save(graph))
    assert shape(restored, {}) == shape(pickle.loads(pickle.dumps(graph)), {})
    assert saver.save(restored) == saved
