"""Write an invariant, try its proof, and collect the arguments that the checker would give it."""

import random
from collections import defaultdict
from functools import cache
from itertools import combinations_with_replacement, count
from unittest.mock import patch

from impl.testing.monitors.properties import cases
from model_check.raft.bounds.flags import parse_setup
from model_check.raft.model.properties import of_steps, server_in
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.proof.symbolic.invariants import proof
from model_check.raft.proof.symbolic.prove_refinement import Subject, explore
from spec.properties.base import Registry, Step
from spec.properties.history_variables import Applied, Committed, Elected
from spec.state import Server
from tests.support.proof.subset_comparison import module_of

IMPORTS = """\
from spec.log import *
from spec.properties.base import *
from spec.properties.history_variables import *
"""
SUBJECT = proof.for_invariants(Subject("server"))
NUMBERS = count()


def invariant(parameters, body):
    """Return a property with a name of its own. A body of one line is an expression."""
    name, lines = f"mine_{next(NUMBERS)}", body if "\n" in body else f"return {body}"
    source = "\n    ".join([f"def {name}({parameters}):", *lines.splitlines()])
    registry = Registry("mine")
    registry.safety(title=source, paper="", thesis="")(vars(module_of(IMPORTS + source))[name])
    return registry[0]


def doubt_about(prop, *, with_advice=False):
    """Return why a property is not proved; nothing if it is."""
    advise = proof.search_for if with_advice else lambda *_: ""
    with patch.dict(proof.BY_NAME, {prop.name: prop}), patch.object(proof, "search_for", advise):
        return "".join(explore(SUBJECT, prop.name, [()], float("inf"))[0].doubts)


PAIRS = [*combinations_with_replacement((Elected, Committed, Applied, Server), 2)]
WALKS = (
    "--servers 3 --terms 4 --log-length 3",
    "--servers 1 --terms 4 --log-length 3 --with parallel-write,snapshot",
    "--servers 2 --terms 4 --log-length 5 --with parallel-write,membership --pending-everywhere",
    "--servers 3 --terms 3 --log-length 5 --with membership,snapshot --profile server",
    "--servers 3 --terms 3 --log-length 3 --with parallel-write,snapshot --pending-everywhere",
)
"""Bounds with snapshots, changes of members, lost writes, and sole voters."""


@cache
def real_arguments():
    """Return the steps, and the pairs of servers and facts, of random walks of the model."""
    found = defaultdict(dict)
    for flags in WALKS:
        model = RaftModel(parse_setup(flags))
        for seed in range(12):
            for step, servers, history in walk(model, random.Random(seed)):
                found[Step,][step,] = None
                for kinds in PAIRS:
                    found[kinds].update(dict.fromkeys(cases(kinds, servers, history)))
    return {kinds: [*some] for kinds, some in found.items()}


def walk(model, chance):
    """Yield each step that changes a process, with the servers and the facts after it."""
    (first,) = model.initial_states()
    states, inboxes, history = dict(zip(model.processes, first, strict=True)), defaultdict(list), {}
    for _ in range(600):
        process = chance.choice(model.processes)
        state, inbox = states[process], inboxes[process]
        if inbox and chance.random() < 0.7:
            outcome = model.deliver(process, state, *inbox.pop(chance.randrange(len(inbox))))
        else:
            actions = model.actions(process, state)
            outcome = model.act(
                process, state, *chance.choices(actions, map(model.weight, actions))
            )
        for target, message in outcome.sends:
            inboxes[target].append((process, message))
        states[process] = outcome.state
        history |= dict.fromkeys(outcome.facts)
        if outcome.step and outcome.state != state:
            step = of_steps(lambda step: step)(*outcome.step)
            yield step, [*map(server_in, states.values())], history
