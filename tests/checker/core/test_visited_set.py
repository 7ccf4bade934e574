"""The kernel's visited set and interned rows agree with Python's sets."""

import numpy as np
from hypothesis import example, given
from hypothesis import strategies as st

from model_check.core.arrays import Rows, assign
from model_check.core.kernel import lib
from model_check.core.state_space import VisitedSet

COLLIDING = [t for t in range(2, 20_000, 64) if t * 0x9E3779B1 % 2**32 >> 27 == 0][:3]
TOKENS = st.frozensets(st.sampled_from([3, 4, 5, *COLLIDING]))
"""The ``COLLIDING`` tokens set the same bits in the Bloom filter."""


@example([(0, 0, frozenset({token})) for token in COLLIDING], True)
@given(st.lists(st.tuples(st.integers(0, 1), st.integers(0, 2), TOKENS)), st.booleans())
def test_the_visited_set_keeps_only_states_that_no_other_state_subsumes(states, subsumes):
    def covers(one, other):
        has_tokens = one[2] >= other[2] if subsumes else one[2] == other[2]
        return one[0] == other[0] and one[1] <= other[1] and has_tokens

    kernel = VisitedSet(1, subsumes=subsumes)
    for count, (number, depth, tokens) in enumerate(states, 1):
        assign(kernel.struct.batch, np.array([number, depth, 0, 0, depth, len(tokens), 1, *tokens]))
        assign(kernel.struct.starts, np.zeros(1))
        kernel.call(lib.admit)
        seen = {*states[:count]}
        maximal = [one for one in seen if not any(covers(other, one) for other in seen - {one})]
        assert kernel.counters.states == len(maximal)


def test_rows_are_numbered_in_the_order_in_which_they_are_first_seen():
    given = np.random.default_rng(1).integers(0, 20, (20_000, 3))
    wanted = {}
    numbers = [wanted.setdefault(row, len(wanted)) for row in map(tuple, given.tolist())]
    rows = Rows(3)
    assert rows.number(given)[0].tolist() == numbers
    assert rows.all().tolist() == [*map(list, wanted)]
