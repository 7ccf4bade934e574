"""No reduction hides from a new property what a random walk without reductions shows it."""

import random
from itertools import permutations

import pytest

from impl.testing.monitors.properties import cases
from model_check import check
from model_check.core.reductions import Reductions
from model_check.raft.bounds.flags import parse_setup
from model_check.raft.model import forgotten_fields, properties
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.model.servers import RULES
from model_check.raft.model.symmetry import rename
from model_check.raft.mutants import Mutant, Patch, load
from spec.driver.disk import ServerOnDisk
from spec.properties.base import Registry, Step
from spec.properties.catalog import PROPERTIES
from spec.properties.history_variables import Committed, Elected
from spec.state import Server
from tests.support.proof.invariants import invariant, walk

pytestmark = pytest.mark.slow

SIGNATURES = (Server,), (Server, Server), (Elected, Server), (Committed, Server), (Elected, Elected)
SEARCHES = {
    "saturation, obsolete messages, past facts, rounds, symmetry": "--servers 2 --terms 2",
    "frozen forms, alternatives, stale requests": "--servers 4 --terms 2 --log-length 0",
    "early timeouts": "--servers 2 --terms 2 --profile server",
    "early timeouts of pre-vote": "--servers 2 --terms 2 --with pre-vote",
    "settled writes": "--servers 2 --terms 1 --with parallel-write",
}


@pytest.fixture
def declare(monkeypatch):
    """Return a function that makes these the only properties of ``spec``."""

    def only(*declared):
        monkeypatch.setattr(properties, "PROPERTIES", declared)
        monkeypatch.setattr(properties, "WITNESSES", ())
        monkeypatch.setattr(forgotten_fields, "PROPERTIES", declared)

    return only


def with_all_shortcuts(flags, rules=RULES):
    return RaftModel(parse_setup(flags), rules, early_timeouts=True, stale_requests=True)


def property_of(kinds, predicate):
    predicate.__annotations__ = dict(zip("ab", kinds, strict=False))
    registry = Registry("mine")
    registry.safety(title="Mine", paper="", thesis="")(predicate)
    return registry[0]


def arguments_of_walks(model, kinds):
    found = {}
    for seed in range(10):
        for step, servers, history in walk(model, random.Random(seed)):
            found |= dict.fromkeys(
                [(step,)] if kinds == (Step,) else cases(kinds, servers, history)
            )
    return [*found]


def is_refuted(model, kinds, forbidden, declare):
    """Search with a property that forbids some arguments, under any names of the servers."""
    orders = (dict(zip(model.processes, p, strict=True)) for p in permutations(model.processes))
    renamed = {tuple(rename(order, type(v), v) for v in forbidden) for order in orders}
    one, two = (lambda a: (a,) not in renamed), (lambda a, b: (a, b) not in renamed)
    declare(property_of(kinds, one if len(kinds) == 1 else two))
    reduced = RaftModel(model.setup, early_timeouts=True, stale_requests=True)
    return (
        check(reduced, reductions=Reductions(), with_goals=False, shortest=False).trace is not None
    )


@pytest.mark.parametrize(
    "kinds", [*SIGNATURES, (Step,)], ids=lambda k: ",".join(x.__name__ for x in k)
)
@pytest.mark.parametrize("reductions", SEARCHES)
def test_a_search_refutes_a_property_that_forbids_what_a_walk_reaches(reductions, kinds, declare):
    setup = parse_setup(f"--log-length 1 {SEARCHES[reductions]}")
    reached = arguments_of_walks(RaftModel(setup.unreduced()), kinds)
    for forbidden in random.Random(0).sample(reached, min(len(reached), 4)):
        assert is_refuted(RaftModel(setup), kinds, forbidden, declare), forbidden


VIEWS = {
    Server: "(V.server_id, V.current_term, V.voted_for, V.commit_index, V.log, "
    "isinstance(V.role, Leader))",
    Elected: "V",
    Committed: "V",
}
"""What a property may read without switching off any reduction."""


@pytest.mark.parametrize("kinds", SIGNATURES, ids=lambda k: ",".join(x.__name__ for x in k))
@pytest.mark.parametrize("flags", [f for f in SEARCHES.values() if "--servers 2" in f])
def test_with_every_reduction_on_a_property_is_given_all_that_walks_reach(flags, kinds, declare):
    named = dict(zip("ab", kinds, strict=False))
    parameters = ", ".join(f"{name}: {kind.__name__}" for name, kind in named.items())
    view = "".join(
        f"{VIEWS[kind].replace('V.', f'{n}.').replace('V', n)}, " for n, kind in named.items()
    )
    prop, seen = invariant(parameters, f"seen.add(({view})) is None"), set()
    prop.predicate.__globals__["seen"] = seen
    declare(prop)
    model = with_all_shortcuts(f"--log-length 1 {flags}")
    assert not model.lost_reductions
    assert check(model, with_goals=False, shortest=False, workers=1).result == "exhausted"
    known = len(seen)
    for arguments in arguments_of_walks(RaftModel(model.setup.unreduced()), kinds):
        prop.predicate(*arguments)
    assert len(seen) == known


def test_a_new_property_of_disks_sees_the_pending_writes_of_a_candidate(declare):
    def only_leaders_wait(a):
        return not a.disk.pending or hasattr(a.server.role, "next_index")

    declare(property_of((ServerOnDisk,), only_leaders_wait))
    model = with_all_shortcuts("--servers 2 --terms 1 --log-length 1 --with parallel-write")
    assert check(model, with_goals=False).result == "violated"


FOLLOWS = "if not isinstance(s.role, Follower):\n  return None\n"


@pytest.mark.parametrize(
    ("parameters", "body", "may_read"),
    [
        ("s: Server", f"{FOLLOWS}return not s.role.leader_heard", True),
        ("s: Server", f"{FOLLOWS}return s.role == Follower()", True),
        ("s: Server", f"{FOLLOWS}return getattr(s.role, 'mis' + 'sed') == 0", True),
        ("s: Server", "role = s.role\nother = role\nreturn other.answered is None", True),
        ("s: Server", "match s:\n  case Server(role=Follower(missed=2)): return False", True),
        ("s: Server", "match s.role, 1:\n  case both: return len({both}) == 1", True),
        ("s: Server", "(lambda r: r.missed)(s.role) == 0", True),
        ("a: Server, b: Server", "all(s.role.missed for s in (a, b))", True),
        ("a: Server, b: Server", "all(s.role.missed for s in [a, b])", True),
        ("step: Step", "step.after == step.before", True),
        ("step: Step", "replace(step.after, log=None) is None", True),
        ("s: Server", "isinstance(s.role, Leader) or is_no_member(s) or s.commit_index > 0", False),
        ("s: Server", "match s.role:\n  case Leader(target=None) as r: return r.learners", False),
        ("a: Server, b: Server", "all(s.current_term < 9 for s in (a, b))", False),
        ("step: Step", "step.leads_on or step.has(Send) or step.event is None", False),
        ("a: Log, e: Elected", "a == e.log", False),
    ],
)
def test_early_timeouts_are_off_for_a_property_that_may_read_what_they_forget(
    parameters, body, may_read, declare
):
    declare(*PROPERTIES, invariant(parameters, body))
    model = with_all_shortcuts("--profile server")
    assert (model.without_shortcuts() is None) is bool(model.lost_reductions) is may_read


def test_early_timeouts_hide_no_step_of_a_leader_that_has_missed_heartbeats(declare):
    body = "not (step.ends_leadership and type(step.event).__name__ == 'HeartbeatTimeout')"
    declare(invariant("step: Step", body))
    model = with_all_shortcuts("--servers 2 --terms 1 --log-length 1 --profile server")
    assert model.without_shortcuts()
    assert check(model, with_goals=False).result == "violated"


def test_early_timeouts_are_off_for_a_new_rule_that_reads_the_missed_heartbeats():
    old = "    if not granted:\n"
    new = f"    granted |= getattr(server.role, 'missed', 0) == 2\n{old}"
    edit = Mutant(
        name="m", title="", noticed_by="-", patches=(Patch(module="spec.raft", old=old, new=new),)
    )
    (why,) = with_all_shortcuts("--profile server", load(edit)).lost_reductions
    assert why.startswith("on_request_vote is new or was edited")


def test_each_argued_line_stands_for_todays_code():
    lines = [
        *forgotten_fields.lines_for_early_timeouts(RULES.step),
        *forgotten_fields.lines_for_settled_writes(),
    ]
    assert forgotten_fields.ARGUED.read_text("utf-8").splitlines() == lines
