"""Real runs satisfy what the proof assumes of the arguments of an invariant."""

from collections import Counter
from dataclasses import fields, is_dataclass
from itertools import product
from random import Random

import pytest

from model_check.raft.bounds.flags import parse_setup
from model_check.raft.proof.protocol.history import FURTHER, OVER_TIME, was_committed, was_elected
from model_check.raft.proof.protocol.theory import variables
from model_check.raft.proof.refinement.lemmas_on_concrete_runs import Runs
from spec.events import Restart
from spec.log import base_index, last_index, term_at
from spec.properties.base import Step
from spec.properties.history_variables import Applied, Committed, Elected, facts
from spec.state import IndexOf, Server
from tests.support.proof.invariants import PAIRS, doubt_about, invariant, real_arguments

pytestmark = pytest.mark.slow

# --- Beside the true abstract state -------------------------------------------------------------


class RunsWithFacts(Runs):
    """Checks in every state that each fact so far means what ``protocol.history`` says."""

    def walk(self, steps, seed):
        self.known, self.states, self.chance = set(), [], Random(seed)
        return super().walk(steps, seed)

    def check_lemmas(self, node):
        self.states.append(now := self.state(node.tables))
        for lemmas, about in (FURTHER, now), (OVER_TIME, (self.chance.choice(self.states), now)):
            for lemma in lemmas:
                domains = (self._domain(sort, ()) for _, sort in variables(lemma.holds))
                assert all(lemma.holds(about, *at) is True for at in product(*domains)), lemma.name
        assert all(self.means(now, fact) for fact in self.known)

    def step(self, node, position, outcome):
        following = super().step(node, position, outcome)
        if following is not node:
            before, _, after, effects = outcome.step
            for fact in facts(before, after, effects):
                assert not (type(fact) is Elected and self.state(node.tables).elected(fact.term))
                self.known.add(fact)
        return following

    def means(self, s, fact):
        def has(t, index, entry):
            term, value = s.log(t, index)
            return (term, getattr(value, "payload", value)) == (entry.term, entry.payload)

        if isinstance(fact, Elected):
            t, log, base = fact.term, fact.log, base_index(fact.log)
            return (
                was_elected(s, t, fact.leader_id, last_index(log))
                and (not base or s.log_term(t, base) == term_at(log, base))
                and all(has(t, *each) for each in enumerate(log.entries, base + 1))
            )
        terms = [fact.term] if isinstance(fact, Committed) else range(self.setup.terms + 1)
        return any(
            was_committed(s, t, fact.index, count) and has(t, fact.index, fact.entry)
            for t, count in product(terms, range(self.setup.log_length + 1))
        )


@pytest.mark.parametrize("more", ["paper", "server --with membership,snapshot --snapshots 2"])
def test_the_history_variables_mean_what_the_proof_assumes(more):
    runs = RunsWithFacts(parse_setup(f"--servers 3 --terms 4 --log-length 4 --profile {more}"))
    kinds = set()
    for seed in range(12):
        runs.walk(steps=200, seed=seed)
        kinds |= {*map(type, runs.known)}
    assert kinds == {Elected, Committed, Applied}


# --- Generated invariants that a real run refutes -----------------------------------------------

OF_LOG = "last_index({}.log)", "base_index({}.log)", "last_term({}.log)", "base_term({}.log)"
NUMBERS = {
    Server: [
        *OF_LOG,
        "{}.current_term",
        "{}.commit_index",
        "{}.durable_index",
        "{}.configuration_index",
    ],
    Elected: [*OF_LOG, "{}.term"],
    Committed: ["{}.term", "{}.index", "{}.entry.term"],
    Applied: ["{}.index", "{}.entry.term"],
}
PREMISES = {
    Server: [
        *("isinstance({}.role, Leader)", "isinstance({}.role, Candidate)", "{}.commit_index"),
        *("{0}.voted_for == {0}.server_id", "{}.log.snapshot", "{}.configuration.new"),
    ],
    Elected: ["{}.log.snapshot", "{}.log.entries"],
}
OF_BOTH = {
    (Elected, Server): ["a.leader_id == b.server_id", "a.leader_id == b.voted_for"] * 4,
    (Elected, Elected): ["a.leader_id == b.leader_id"],
    (Server, Server): ["a.voted_for == b.server_id", "identical_through(a.log, b.log, 1)"],
    (Committed, Server): ["contains(b.log, a)"],
    (Applied, Server): ["contains(b.log, a)"],
    (Step,): ["a.leads_on", "a.ends_leadership"],
}
SIGNATURES = pytest.mark.parametrize(
    "kinds", [(Step,), *PAIRS], ids=lambda kinds: "-".join(kind.__name__ for kind in kinds)
)
COUNTS = pytest.mark.parametrize("count", [2, pytest.param(25, marks=pytest.mark.long)])


def parameters(kinds):
    return ", ".join(f"{name}: {kind.__name__}" for name, kind in zip("ab", kinds, strict=False))


def random_invariant(kinds, chance):
    """Return an invariant that compares two terms or two indices, under some premises."""
    named = (
        [("a.before", Server), ("a.after", Server)]
        if kinds == (Step,)
        else zip("ab", kinds, strict=True)
    )
    numbers, premises = [], [*OF_BOTH.get(kinds, ())]
    for name, kind in named:
        numbers += [text.format(name) for text in NUMBERS[kind]]
        premises += [text.format(name) for text in PREMISES.get(kind, ())]

    def comparison():
        unit = chance.choice(["term", "index"])
        one, other = chance.sample([text for text in numbers if unit in text], 2)
        return f"{one} {chance.choice(['<', '<=', '<=', '==', '!='])} {other}"

    chosen = chance.sample([*premises, comparison(), comparison()], chance.randint(1, 2))
    return invariant(parameters(kinds), f"{comparison()} if {' and '.join(chosen)} else None")


@SIGNATURES
@COUNTS
def test_no_invariant_that_a_real_run_refutes_is_proved(kinds, count):
    """Of many, it tries those that are most nearly true."""
    chance, refuted = Random(count), {}
    real = real_arguments()[kinds]
    for _ in range(20 * count):
        prop = random_invariant(kinds, chance)
        verdicts = Counter(prop.predicate(*arguments) for arguments in real)
        if verdicts[False]:
            refuted[prop] = verdicts[True] / verdicts[False]
    assert len(refuted) >= count
    for prop in sorted(refuted, key=refuted.get)[-count:]:
        assert "returns False" in doubt_about(prop), prop.title


def description(name, value):
    """Yield the conditions that an expression has this value, as far as the proof reads it."""
    if is_dataclass(value) and not isinstance(value, IndexOf):
        if not isinstance(value, Step):
            yield f"isinstance({name}, {type(value).__name__})"
        for field in fields(value):
            if field.name not in ("data", "event", "effects", "reads", "earlier"):
                yield from description(f"{name}.{field.name}", getattr(value, field.name))
    elif isinstance(value, tuple):
        yield f"len({name}) == {len(value)}"
        for place, item in enumerate(value):
            yield from description(f"{name}[{place}]", item)
    elif isinstance(value, frozenset):
        yield f"{name} is not None and len({name}) == {len(value)}"
        yield from (f"({server} in {name}) is {server in value}" for server in (1, 2, 3))
    elif isinstance(value, IndexOf):
        yield from (f"{name}.get({server}) == {value.get(server)}" for server in (1, 2, 3))
    else:
        yield f"{name} == {value}"


def assert_not_excluded(arguments):
    """Assert that the proof refutes an invariant that is false only for these arguments."""
    conditions = [
        text for pair in zip("ab", arguments, strict=False) for text in description(*pair)
    ]
    body = f"False if {' and '.join(conditions)} else None"
    never = invariant(parameters(map(type, arguments)), body)
    assert never.predicate(*arguments) is False
    assert "returns False" in doubt_about(never), never.title


@SIGNATURES
@COUNTS
def test_the_assumptions_exclude_no_real_arguments(kinds, count):
    real = real_arguments()[kinds]
    for arguments in Random(count).sample(real, min(count // 2, len(real))):
        assert_not_excluded(arguments)


def differing_fields(servers):
    a, b = servers
    return {each.name for each in fields(Server) if getattr(a, each.name) != getattr(b, each.name)}


def test_two_servers_may_differ_in_each_field_in_which_real_ones_do():
    """A random pair often agrees in most fields, so it would not show that they are shared."""
    real = real_arguments()[Server, Server]
    untested = {name for pair in real for name in differing_fields(pair)}
    assert {"durable_index", "configuration", "configuration_index"} <= untested
    while untested:
        pair = max(real, key=lambda pair: len(differing_fields(pair) & untested))
        assert_not_excluded(pair)
        untested -= differing_fields(pair)


def test_the_real_runs_have_snapshots_changes_of_members_and_lost_writes():
    real = real_arguments()
    assert any(election.log.snapshot for election, _ in real[Elected, Server])
    assert any(commit.configuration.new for commit, _ in real[Committed, Server])
    assert any(step.after.log.snapshot and step.event == Restart() for (step,) in real[Step,])
    lost = (
        leader.voted_for == leader.server_id
        and term_at(other.log, last_index(leader.log) + 1) == leader.current_term
        and other.voted_for == leader.server_id
        for leader, other in real[Server, Server]
    )
    assert any(lost)
