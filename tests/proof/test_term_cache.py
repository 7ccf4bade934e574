"""The cached functions of z3 give what z3's own do, and only while a proof runs."""

import gc
import subprocess
import sys

import pytest
import z3
from hypothesis import given, settings
from hypothesis import strategies as st

from model_check.raft.proof import term_cache
from model_check.raft.proof.term_cache import PURE, cached_terms
from tests.support.processes import ROOT

CALLS = [(owner, name) for owner, names in PURE.items() for name in names]


def some_arguments():
    """Return values of each kind, among them some that Python calls equal."""
    a, b = z3.Ints("a b")
    p, q = z3.Bools("p a")
    f = z3.Function("f", z3.IntSort(), z3.IntSort())
    terms = [
        a,
        b,
        p,
        q,
        f,
        f(a),
        a + 1,
        a < b,
        z3.Not(p),
        z3.Real("a"),
        z3.IntSort(),
        z3.BoolSort(),
    ]
    return [*terms, 0, 1, True, False, 1.0, "a", "1", None, [p, q], (p, q), (a, b), [(a, b)], []]


def outcome(owner, name, arguments):
    """Return the class and the meaning of a result, or the class of the exception."""
    try:
        result = getattr(owner, name)(*arguments)
    except Exception as error:
        return type(error)
    if isinstance(result, z3.AstRef):
        return type(result), result.sexpr(), isinstance(result, z3.ExprRef) and str(result.sort())
    return type(result), result


@pytest.mark.slow
@pytest.mark.parametrize(("owner", "name"), CALLS, ids=[name for _, name in CALLS])
def test_a_cached_function_gives_the_results_of_z3(owner, name, monkeypatch):
    monkeypatch.setitem(term_cache._REPLACEMENTS, (z3.z3, "Z3_DEBUG"), True)  # bad calls raise
    values = some_arguments()
    a, p, number = values[0], values[2], z3.IntSort()
    calls = [(), *((x,) for x in values), *((x, y) for x in values for y in values)]
    calls += [(x, y, y) for x in (p, True, "f") for y in (a, p, 1, True, number)]
    if name == "arg":  # z3 does not check the index
        calls = [(x, i) for x in (a + 1, a < 1, 1 + a) for i in (0, 1)]
    if isinstance(owner, type):
        calls = [call for call in calls if call and isinstance(call[0], owner)]
    expected = [outcome(owner, name, call) for call in calls]
    assert any(isinstance(each, tuple) for each in expected)
    with cached_terms():
        for _ in range(2):
            assert [outcome(owner, name, call) for call in calls] == expected


NUMBERS = st.recursive(
    st.sampled_from([*"abc", 0, 1, 2]),
    lambda inner: st.tuples(st.sampled_from(["+", "-", "if <", "if ==", "f"]), inner, inner),
)


def term_of(tree):
    if not isinstance(tree, tuple):
        return z3.Int(tree) if isinstance(tree, str) else z3.IntVal(tree)
    operation, x, y = tree[0], term_of(tree[1]), term_of(tree[2])
    if operation == "f":
        return z3.Function("f", *[z3.IntSort()] * 3)(x, y)
    if operation in "+-":
        return x + y if operation == "+" else x - y
    return z3.If(z3.Not(z3.And(x < y if operation == "if <" else x == y, x >= 0)), x, y)


@settings(max_examples=30)
@given(st.lists(NUMBERS, max_size=10))
def test_the_address_of_a_freed_term_does_not_stand_for_another(trees):
    with pytest.MonkeyPatch.context() as patch, cached_terms():
        patch.setattr(term_cache, "MOST_RESULTS", 3)
        cached = [term_of(tree).sexpr() for tree in trees * 2]
    gc.collect(0)
    assert cached == [term_of(tree).sexpr() for tree in trees * 2]


def test_keywords_other_contexts_and_changed_lists_are_not_confused():
    other, parts = z3.Context(), [z3.Bool("p")]
    with cached_terms():
        assert z3.Int("a").ctx is not z3.Int("a", other).ctx is z3.Int("a", ctx=other).ctx
        assert z3.And(parts).num_args() == 1
        parts.append(z3.Bool("q"))
        assert z3.And(parts).num_args() == 2


UNCHANGED = """
import z3
def state():
    owners = z3, z3.z3, z3.ExprRef, z3.ArithRef, z3.FuncDeclRef
    names = [(name, id(value)) for owner in owners for name, value in vars(owner).items()]
    return [each for each in names if each[0] != "_main_ctx"], z3.get_param("ctrl_c")
before = state()
from model_check.raft.proof.symbolic.prove_refinement import Subject, explore
assert state() == before
assert explore(Subject("server"), "LeaseTimeout", [()], 100)[0].status == "proved"
assert state() == before
"""


@pytest.mark.slow
def test_a_program_that_uses_the_prover_keeps_an_unchanged_z3():
    subprocess.run([sys.executable, "-c", UNCHANGED], cwd=ROOT, check=True)
