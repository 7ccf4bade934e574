"""The state machines for one node pass, draw every command, and notice a wrong time."""

from collections import defaultdict
from itertools import chain

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from impl.store.redis.commands.data import COMMANDS
from impl.testing.one_node.calls import CallsMachine
from impl.testing.one_node.commands import CommandsMachine
from impl.testing.one_node.locks import LocksMachine
from impl.testing.running.recording import recording
from impl.testing.running.runner import run
from impl.testing.stateful import check, replay
from impl.testing.workloads.generator import Generator

MACHINES = CommandsMachine, CallsMachine, LocksMachine


@pytest.mark.parametrize("machine", MACHINES)
def test_a_machine_passes_and_varies_each_argument_of_each_rule(machine):
    values = defaultdict(set)

    class Recorded(machine):
        def finish(self):
            super().finish()
            for call in self.recorded_calls:
                for name, value in call.arguments.items():
                    values[call.rule, name].add(repr(value))

    check(Recorded, examples=20, seed=1)
    declared = machine.setup_state()
    rules = [*declared.rules, *declared.initializers]
    arguments = [(each.function.__name__, name) for each in rules for name in each.arguments]
    assert [argument for argument in arguments if len(values[argument]) < 2] == []


def parts_in(part):
    return [part, *chain.from_iterable(map(parts_in, part.parts))]


def test_each_command_is_drawn_with_each_option_and_several_values(monkeypatch):
    drawn, words = defaultdict(set), Generator._words

    def recorded(generator, part):
        if found := tuple(words(generator, part)):
            drawn[id(part)].add(found)
        return found

    monkeypatch.setattr(Generator, "_words", recorded)
    names = set()
    with replay(CommandsMachine) as state:
        state.start(seed=0)
        state.pipeline(connection=0, commands=["SET t1 1"], pause_s=0.05)  # to compare with
        for seed in range(150):
            generator = state._machine.draw_generator(seed)
            names |= {generator.command()[0].decode().lower() for _ in range(150)}
    assert names == COMMANDS.keys()
    for command in COMMANDS.values():
        for part in chain.from_iterable(map(parts_in, command.parts)):
            assert len(drawn[id(part)]) >= 1 + bool(part.name), (command.name, part)


WRONG_TIMES = {
    "a lease that is too long": (LocksMachine, "impl.client.leases._ms", lambda s: round(1300 * s)),
    "a lease that is too short": (LocksMachine, "impl.client.leases._ms", lambda s: round(850 * s)),
    "a slow look at the time": (CallsMachine, "impl.embedding.replicated.TICK_S", 1),
}


@pytest.mark.slow
@pytest.mark.parametrize("bug", WRONG_TIMES)
def test_a_wrong_time_is_noticed(bug, monkeypatch):
    machine, name, value = WRONG_TIMES[bug]
    monkeypatch.setattr(name, value)
    unshrunk = settings(machine.TestCase.settings, phases=[Phase.generate])
    with pytest.raises(AssertionError, match=r"too long|out of turn|ends late|misses its"):
        run(machine, examples=200, seed=1, settings=unshrunk)


def test_a_subclass_adds_rules_and_invariants():
    class WithCounter(CommandsMachine):
        counted = 0

        @rule()
        def count(self):
            self.counted += 1
            assert self.run(self.node.ask("ECHO", self.counted)) == b"%d" % self.counted

        @invariant()
        def stays_small(self):
            assert self.counted < 2, "it has counted twice"

    with pytest.raises(AssertionError, match="counted twice") as failure:
        check(WithCounter, examples=5, seed=1)
    assert "".join(failure.value.__notes__).count("state.count()") == 2


def test_check_gives_a_plain_machine_no_name_that_its_author_might_use():
    class Plain(RuleBasedStateMachine):
        @rule()
        def idle(self):
            pass

    added = {*dir(recording(Plain)())} - {*dir(Plain())}
    names = {name for name in added if "record" not in name.lower() and not name.endswith("__")}
    assert names == {"is_replaying"}


def test_a_write_that_needs_the_whole_log_applied_does_not_wait_for_a_heartbeat():
    limits = {"node.large_batch_bytes": 500, "node.unapplied_bytes": 100}
    with replay(CommandsMachine) as state:
        state.start(seed=4000, limits=limits)
        state.race(seed=84603, counts=(1, 4), pause_s=0)
