"""A node that is a program, in any language, or that has asyncio."""

import asyncio
import gc
import os
import shlex
import shutil
import subprocess
import sys
import warnings
from contextlib import closing, suppress
from pathlib import Path

import pytest

from model_check.cli.command_line import main
from model_check.raft.foreign_node import process
from model_check.raft.foreign_node.cluster import Cluster
from model_check.raft.foreign_node.host import RESTART
from model_check.raft.foreign_node.program import stop_programs
from tests.checker.raft.test_foreign_nodes import (
    EXAMPLE,
    check,
    fails_in_both,
    run_machine,
)
from tests.support.checker import foreign_nodes
from tests.support.processes import ROOT, eventually

needs_node = pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")
needs_go = pytest.mark.skipif(not shutil.which("go"), reason="Go is not installed")


@pytest.fixture(autouse=True)
def _stop_programs():
    yield
    stop_programs()


def edit(text, *patches):
    for old, new in patches:
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    return text


def in_javascript(folder, *patches):
    source = edit((ROOT / "examples/my_raft.js").read_text("utf-8"), *patches)
    (file := folder / "node.js").write_text(source, "utf-8")
    return f"run:node {shlex.quote(str(file))}"


def states_of(capsys, node):
    code, text = check(capsys, node, "--terms", "1")
    return code, text.partition("\nstates ")[2].split()[0]


# --- JavaScript and Go ----------------------------------------------------------------------------


@needs_node
@pytest.mark.slow
def test_a_program_has_the_states_of_the_example(tmp_path, capsys):
    assert states_of(capsys, in_javascript(tmp_path)) == states_of(capsys, EXAMPLE)
    assert main(["test-node", in_javascript(tmp_path), "--examples", "5"]) == 0


@needs_node
@pytest.mark.slow
def test_a_program_may_crash_between_its_effects(tmp_path, capsys):
    save, reply = "    persist();\n", '    send(source, "vote");\n'
    node = in_javascript(tmp_path, (save + reply, reply + save))
    fails_in_both(node, "before its last write", capsys)


@needs_node
@pytest.mark.slow
def test_an_exit_in_a_run_is_a_counterexample(tmp_path, capsys):
    node = in_javascript(tmp_path, ("s.log.push(", "s.lag.push("))
    _, tested = fails_in_both(node, '; its last request: {"do":"propose"', capsys)
    assert "TypeError" in tested.partition("Timeline")[0]


@needs_node
def test_a_search_needs_a_fingerprint(tmp_path, capsys):
    code, text = check(capsys, in_javascript(tmp_path, (", fingerprint: s", "")), "--quiet")
    assert (code, "fingerprint" in text, "test-node" in text) == (2, True, True), text


@needs_node
@pytest.mark.slow
def test_a_failure_is_shown_although_the_program_is_not_deterministic(tmp_path, capsys):
    sometimes = 'if (Math.random() < 0.02) s.vote = null;\n    become("follower");\n    if (prev'
    node = in_javascript(tmp_path, ('become("follower");\n    if (prev', sometimes))
    assert main(["test-node", node, "--seed", "1"]) == 12
    assert "(one_vote_per_term) is violated" in capsys.readouterr().out


def built(folder, *more, patches=()):
    source = edit((ROOT / "examples/skeleton.go").read_text("utf-8"), *patches)
    (folder / "main.go").write_text(source, "utf-8")
    files = [Path(shutil.copy(file, folder)).name for file in more]
    subprocess.run(["go", "build", "-o", "node", "main.go", *files], cwd=folder, check=True)
    return f"run:{shlex.quote(str(folder / 'node'))}"


@needs_go
@pytest.mark.slow
def test_the_skeleton_says_what_to_write_first(tmp_path, capsys):
    assert main(["test-node", built(tmp_path)]) == 14
    assert "election_timeout() does not call send" in capsys.readouterr().out


@needs_go
@pytest.mark.slow
def test_a_raft_in_the_skeleton_passes_both_tools(tmp_path, capsys):
    patches = [
        ("{ Kind string }", "{ Kind string; Term, Index, Of, Commit int; Entries []Entry }"),
        ("Commit     int", "Commit int; Votes map[string]bool; Next, Match map[string]int"),
        ('Role: "follower"}', 'Role: "follower"}; rf.become("follower")'),
        ('"election_timeout":', '"election_timeout": rf.timeout()'),
        ('"heartbeat":', '"heartbeat": rf.heartbeat()'),
        ('"propose":', '"propose": rf.propose(r.Command)'),
        ('"receive":', '"receive": rf.receive(r.Source, r.Message)'),
    ]
    node = built(tmp_path, ROOT / "tests/support/checker/raft_for_the_skeleton.go", patches=patches)
    assert states_of(capsys, node) == states_of(capsys, EXAMPLE)
    assert main(["test-node", node, "--examples", "10"]) == 0


# --- Programs that break the protocol -------------------------------------------------------------

REPLY = '{"state": {"term": 0, "role": "follower", "commit": 0, "entries": []}, "fingerprint": 0}'


def python(code):
    return f"run:{shlex.join([sys.executable, '-I', '-c', f'import os, sys, time; {code}'])}"


@pytest.mark.parametrize("tool", [["test-node"], ["--quiet", "--node"]], ids=["test", "search"])
@pytest.mark.parametrize(
    ("code", "words"),
    [
        ("input(); print('ready')", "has written ready, which is no reply"),
        ("input(); os.write(1, b'\\xff\\x1b\\n')", "which is no reply"),
        ("exit(3)", "has exited with 3"),
        ("time.sleep(60)", "it hangs, or does not flush"),
        (f"input(); print({REPLY!r}); input()", "it hangs, or does not flush"),
        (f"input(); os.write(1, b{REPLY!r}); input()", "it ends no line"),
        ("os.close(1); time.sleep(60)", "has closed its standard output"),
    ],
)
def test_a_program_without_replies_is_refused_in_one_line(tool, code, words, capsys, monkeypatch):
    monkeypatch.setattr(process, "ANSWER_S", 1.5)
    code = f"sys.stdin = open(0); input = sys.stdin.readline; os.write(2, b'so\\nfar'); {code}"
    assert main([*tool, python(code)]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert words in line
    assert line.partition("its last request: ")[2].startswith('{"do":"start"')
    assert line.endswith("its standard error: so far")


def test_a_second_reply_is_refused(capsys):
    code = f"[os.write(1, 2 * (b{REPLY!r} + b'\\n')) for _ in sys.stdin]"
    assert main(["test-node", python(code)]) == 2
    assert "has written a second line" in capsys.readouterr().err


@pytest.mark.parametrize("node", ["run:./no-such-program", "run:", "run:node 'open", "run:/"])
def test_a_command_that_cannot_run_is_refused_in_one_line(node, capsys):
    assert main(["test-node", node]) == 2
    assert capsys.readouterr().err.count("\n") == 1


@pytest.mark.slow
@pytest.mark.skipif(not Path("/proc/self").exists(), reason="it needs /proc")
@pytest.mark.parametrize("end", ["kill", "terminate"])
def test_no_process_of_a_program_outlives_the_command(end, tmp_path):
    def is_running(pid):
        with suppress(FileNotFoundError, ProcessLookupError):
            return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
        return False

    code = f"os.fork(); open(f'{tmp_path}/{{os.getpid()}}', 'w'); time.sleep(60)"
    words = [sys.executable, "-m", "model_check", "test-node", python(code)]
    with subprocess.Popen(words, stdout=subprocess.DEVNULL, cwd=ROOT) as command:
        eventually(lambda: len(os.listdir(tmp_path)) == 2, "the program has a child")
        assert all(map(is_running, os.listdir(tmp_path)))
        getattr(command, end)()
    eventually(lambda: not any(map(is_running, os.listdir(tmp_path))), "both have ended")


# --- asyncio --------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("examples", [15, pytest.param(2000, marks=pytest.mark.long)])
def test_a_node_with_asyncio_passes(examples):
    reached = run_machine(foreign_nodes.WithAsyncio, examples=examples).reached
    assert reached["committed commands in several terms"]


def test_a_crash_ends_every_task_and_keeps_nothing_of_its_last_words():
    running = set()

    class Stubborn(foreign_nodes.WithAsyncio):
        async def start(self):
            await super().start()
            self.tasks.append(asyncio.create_task(self.linger()))

        async def linger(self):
            running.add(self)
            try:
                with suppress(asyncio.CancelledError):
                    await asyncio.Event().wait()
                self.disk["vote"] = "S3"
                await self.call("S2", "last words")
            finally:
                running.remove(self)

    with warnings.catch_warnings(record=True, action="always") as caught:
        with closing(Cluster(Stubborn, 3)) as one, closing(Cluster(Stubborn, 3)) as other:
            one.give("S1", RESTART)
            assert (len(running), one.packets, one.states["S1"].vote) == (6, [], None)
            one.use_everything()
            other.use_everything()
        del one, other
        gc.collect()
    assert (running, caught) == (set(), [])
