"""The commands of the checker."""

import asyncio
import json
import logging
import random
import re
from collections.abc import Iterable
from dataclasses import replace
from functools import cache

from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

from benchmarks.growth.cases import Trial, case
from benchmarks.growth.library import Notes, member
from examples.my_raft import MyNode
from model_check.cli.command_line import main
from model_check.cli.raft.selection import begin_run
from model_check.diagrams.trace_export import write
from model_check.explorer.page_data import Explorer
from model_check.explorer.trace_loading import scenario_of
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import title_of
from model_check.runs.simulation import choose
from model_check.runs.stepper import Stepper
from model_check.testing import raft_machine

MODELS = "--model benchmarks.growth.models"
FAR = "--servers 3 --terms 999 --log-length 99"
CLICKS = 10


def run(trial: Trial, words: str, *exit_codes: int) -> str:
    """Time a command line, and return its output."""
    with trial.timed():
        code = main(words.split())
    if code not in (0, *exit_codes):
        raise SystemExit(f"{words} exits with {code}:\n{trial.output}")
    return trial.output


def search(trial: Trial, words: str) -> None:
    *_, states = re.findall(
        r"^states ([\d,]+)", run(trial, f"{words} --workers 1", 3), re.MULTILINE
    )
    trial.size = int(states.replace(",", ""))


def log_of(trial: Trial, lines: Iterable[object]) -> str:
    file = trial.folder / "log.jsonl"
    file.write_text("".join(f"{json.dumps(line)}\n" for line in lines), encoding="utf-8")
    return str(file)


@cache
def walk(steps: int) -> Trace:
    """Return a random run of Raft."""
    path, chooser = Stepper(begin_run(FAR).model, properties=[]), random.Random(1)
    while len(path.steps) < steps and (step := choose(path, chooser)):
        path.take(step)
    return path.trace()


def explorer_of(trace: Trace) -> Explorer:
    titles = [title_of(trace.model, step) for step in trace.steps]
    return Explorer(begin_run, replace(scenario_of(titles, "the run"), setup=FAR))


@case("search of Raft: states", 2, 3)
def search_raft(trial: Trial) -> None:
    search(trial, f"--terms {trial.size} --log-length 1")


@case("search with `--model`: states", 3000)
def search_model(trial: Trial) -> None:
    search(trial, f"{MODELS}:Backlog --set highest={trial.size} --set limit={trial.size}")


@case("search with `--node`: states", 2, 3)
def search_node(trial: Trial) -> None:
    search(trial, f"--node examples.my_raft:MyNode --terms 1 --log-length {trial.size - 1}")
    logging.disable(logging.NOTSET)


@case("`raft_machine`: steps in each of 10 examples", 30)
def test_node(trial: Trial) -> None:
    machine = raft_machine(MyNode)
    usual = machine.TestCase.settings
    chosen = settings(usual, derandomize=True, max_examples=10, stateful_step_count=trial.size)
    with trial.timed():
        run_state_machine_as_test(machine, settings=chosen)


@case("`simulate`: steps in a walk", 200)
def simulate(trial: Trial) -> None:
    run(trial, f"simulate {FAR} --runs 1 --seed 1 --depth {trial.size}", 3)


@case("`simulate`: steps of a counterexample to shrink", 30)
def shrink(trial: Trial) -> None:
    walks = "--depth 5000 --runs 1 --seed 1"
    run(trial, f"simulate {MODELS}:Backlog --set limit={trial.size} {walks}", 12)


@case("`replay --model`: writes", 300)
def replay_log(trial: Trial) -> None:
    lines = (
        line
        for n in range(1, trial.size + 1)
        for line in (
            {"node": 0, "event": "write"},
            {"node": 1, "from": 0, "msg": ["copy", n]},
            {"node": 0, "from": 1, "msg": ["ack", n]},
        )
    )
    run(trial, f"replay {MODELS}:Backup {log_of(trial, lines)}")


@case("`replay --model`: messages in a lossy channel", 100)
def replay_backlog(trial: Trial) -> None:
    writes = trial.size * [{"node": 0, "event": "write"}]
    copies = ({"node": 1, "from": 0, "msg": ["copy", n + 1]} for n in range(trial.size))
    run(trial, f"replay {MODELS}:BoundedBackup {log_of(trial, [*writes, *copies])}")


@case("`replay` of a record: writes", 300)
def replay_record(trial: Trial) -> None:
    async def record() -> None:
        async with member(trial, record=trial.folder / "record") as notes:
            for number in range(trial.size):
                await notes.call(Notes.put, number)

    asyncio.run(record())
    run(trial, f"replay {trial.folder / 'record'}")


@case("`check-trace --rules`: terms", 1000)
def check_trace(trial: Trial) -> None:
    def lines(term: int) -> Iterable[object]:
        yield from ({"node": node, "term": term, "vote": "a", "role": "other"} for node in "abc")
        yield {"node": "a", "role": "leader"}
        yield from ({"node": node, "from": term, "entries": [[term, 0]]} for node in "abc")
        yield from ({"node": node, "commit": term} for node in "abc")

    every = (line for term in range(1, trial.size + 1) for line in lines(term))
    run(trial, f"check-trace --rules --servers 3 {log_of(trial, every)}")


@case("`--trace` as a picture: steps", 200)
def draw(trial: Trial) -> None:
    trace = walk(trial.size)
    with trial.timed():
        write(trace, trial.folder / "run.svg")


@case("`explore`: steps of the run that it opens", 199)
def open_run(trial: Trial) -> None:
    page = explorer_of(walk(trial.size))
    with trial.timed():
        json.dumps(page.answer({}))


@case(f"`explore`: steps before {CLICKS} clicks", 199)
def click(trial: Trial) -> None:
    page, chooser = explorer_of(walk(trial.size)), random.Random(1)
    shown = page.answer({})
    with trial.timed():
        for _ in range(CLICKS):
            chosen = chooser.choice([each for each in shown["choices"] if not each["idle"]])
            shown = page.answer({"setup": FAR, "path": f"{shown['path']}{chosen['step']}\n"})
            json.dumps(shown)
