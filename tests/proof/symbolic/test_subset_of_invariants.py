"""What an invariant may use beyond the subset of the rules agrees with Python, or is refused."""

import pytest

from model_check.raft.proof.symbolic.invariants.translation import MORE_BUILTINS
from tests.proof.symbolic.test_subset_operations import OPERANDS, STATEMENTS, UNARY, with_operand
from tests.support.proof.random_rules import random_rule
from tests.support.proof.subset_comparison import PARAMETERS, compare, returning

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::SyntaxWarning")]

OPERATIONS = (
    *("all(V)", "any(V)", "any(k for j in t for k in V)", "tuple(range(V))", "tuple(range(a, V))"),
    *("tuple(range(a, b, V))", "tuple(map(Index, V))", "tuple(map(V, (1,)))", "tuple(pairwise(V))"),
    *("tuple(zip(V, log))", "tuple(zip(log, log[1:], strict=V))", "in_common(V, log)"),
    *("V is V", "V is not p", "None is V"),
)


def rule(body):
    return f"def rule({PARAMETERS}):\n    {body}\n"


@pytest.mark.parametrize("operand", OPERANDS)
def test_each_new_operation_agrees_with_python_or_is_refused(operand):
    assert all(f"{function.__name__}(" in " ".join(OPERATIONS) for function in MORE_BUILTINS)
    loop = "for item in V:\n        if item:\n            return 1"
    for source in *map(returning, OPERATIONS), rule(loop):
        compare(with_operand(source, operand), range(4), as_invariant=True)


@pytest.mark.parametrize("operand", ["range(a, b)", "pairwise(log)", "tuple(zip(log, range(a)))"])
def test_each_operation_on_a_new_value_agrees_with_python_or_is_refused(operand):
    returns_it = "V or 5", "V and 5"  # the comparison knows no ranges and no generators
    bodies = [*(f"return {each}" for each in UNARY if each not in returns_it), *STATEMENTS]
    for body in bodies:
        compare(rule(with_operand(body, operand)), range(4), as_invariant=True)


@pytest.mark.parametrize(
    "seeds",
    [range(140), pytest.param(range(140, 1000), marks=pytest.mark.long)],
    ids=str,
)
def test_a_random_invariant_agrees_with_python_or_is_refused(seeds):
    sources = {seed: random_rule(seed, as_invariant=True) for seed in seeds}
    results = [compare(text, range(n, n + 4), as_invariant=True) for n, text in sources.items()]
    accepted = [found for found in results if found.is_compared and not found.refusals]
    assert len(accepted) >= len(seeds) // 4, "an executor that refuses everything would pass"


@pytest.mark.parametrize(
    "body",
    [
        *(
            "return tuple(range(a, b))",
            "return tuple(range(a, b, -1))",
            "return in_common(log, log[1:])",
        ),
        *("return tuple(pairwise(log))", "return tuple(zip(log, reversed_log))"),
        "return any(n.term == a for n in log)",
        "for i in reversed(range(len(log))):\n        if log[i].term > a:\n            return i",
    ],
)
def test_an_ordinary_invariant_gives_exactly_the_result_of_python(body):
    source = rule(f"reversed_log = tuple(reversed(log))\n    {body}")
    found = compare(source, range(1, 5), exactly=True, as_invariant=True)
    assert (found.refusals, found.is_exact) == ([], True)


@pytest.mark.parametrize("as_invariant", [False, True])
@pytest.mark.parametrize(
    "body",
    [
        "once = (k for k in (1,))\n    return all(any(once) for n in log)",
        "once = (k for k in (1,))\n    for n in log:\n        if not any(once): return 1",
        "k = None\n    for k in rounds:\n        q |= k.confirming\n    return k is None",
        "k = None\n    for k in log:\n        if k.term > 5: return 1\n    return k is None",
        "k = 0\n    get = lambda: k\n    for k in s:\n        if get():\n            return 1",
    ],
)
def test_state_that_outlives_one_item_of_a_loop_is_refused(body, as_invariant):
    assert compare(rule(body), range(12), as_invariant=as_invariant).refusals
