"""The linearizability checker: known cases, and an oracle that tries every order."""

from collections.abc import Sequence
from random import Random

import pytest

from tests.support.linearizability import NEVER, Operation, Value, expected, is_linearizable


def operation(words: str, result: object, invoked: int, returned: float) -> Operation:
    return Operation(tuple(words.encode().split()), invoked, result, returned)


@pytest.mark.parametrize(
    ("history", "verdict"),
    [
        ([("SET a 1", "OK", 1, 2), ("GET a", b"1", 3, 4)], True),
        ([("SET a 1", "OK", 1, 2), ("GET a", None, 3, 4)], False),
        ([("SET a 1", "OK", 1, 4), ("GET a", None, 2, 3)], True),
        ([("SET a 1", None, 1, NEVER), ("GET a", None, 2, 3), ("GET a", b"1", 4, 5)], True),
        ([("SET a 1", "OK", 1, 6), ("GET a", b"1", 2, 3), ("GET a", None, 4, 5)], False),
        ([("APPEND a x", 1, 1, 2), ("APPEND a y", 3, 3, 4)], False),
        ([("SET a 1, NX", "OK", 1, 2), ("DELEX a IFEQ 1,", 1, 3, 4), ("GET a", None, 5, 6)], True),
    ],
)
def test_the_checker_decides_known_histories(
    history: list[tuple[str, object, int, float]], verdict: bool
) -> None:
    assert is_linearizable([operation(*o) for o in history]) is verdict


def has_an_order(left: Sequence[Operation], value: Value = None) -> bool:
    """Decide linearizability by brute force, straight from the definition."""
    horizon = min((o.returned for o in left), default=NEVER)
    if horizon == NEVER:
        return True
    for one in left:
        after, result = expected(value, one.words)
        is_explained = one.returned == NEVER or result == one.result
        rest = [o for o in left if o is not one]
        if one.invoked < horizon and is_explained and has_an_order(rest, after):
            return True
    return False


def history(random: Random) -> list[Operation]:
    """Return a short random history, in which two results may have been swapped."""
    kinds = random.choice([["GET", "INCR"], ["GET", "SET", "APPEND", "NX", "IFEQ", "DELEX"]])
    value, operations = None, []
    for place in range(random.randint(2, 7)):
        one, other = (b"%d," % random.randint(1, 4) for _ in range(2))
        words = {
            "NX": (b"SET", b"a", one, b"NX"),
            "IFEQ": (b"SET", b"a", one, b"IFEQ", other),
            "DELEX": (b"DELEX", b"a", b"IFEQ", other),
            "SET": (b"SET", b"a", one),
            "APPEND": (b"APPEND", b"a", one),
        }.get(kind := random.choice(kinds), (kind.encode(), b"a"))
        after, result = expected(value, words)
        invoked, returned = 10 * place - random.randint(0, 25), 10 * place + random.randint(1, 25)
        if random.random() < 0.2:
            value = random.choice([value, after])
            operations.append(Operation(words, invoked))
        else:
            value = after
            operations.append(Operation(words, invoked, result, returned))
    if random.random() < 0.5:
        one_of_them, another = random.sample(operations, 2)
        if NEVER not in (one_of_them.returned, another.returned):
            one_of_them.result, another.result = another.result, one_of_them.result
    return operations


def test_the_checker_agrees_with_trying_every_order() -> None:
    verdicts = []
    for seed in range(1500):
        operations = history(Random(seed))
        verdicts.append(has_an_order(operations))
        assert is_linearizable(operations) is verdicts[-1], operations
    assert min(verdicts.count(True), verdicts.count(False)) > 150
