"""Prove the invariants of ``spec`` themselves, by executing them on arbitrary arguments.

The arguments are read from an abstract state, of which only the proved lemmas are known. No
feasible path may return ``False``. So an invariant holds wherever the lemmas do, and they hold of
the rules once every step is proved to refine the abstract protocol.

Reading order:

1. ``servers``: any server of an abstract state, and what is known of it
2. ``arguments``: arbitrary arguments for an invariant, whose signature is the quantifier
3. ``searches``: ``range``, ``zip``, ``all`` and the like, for collections of unknown size
4. ``translation``: the Python that an invariant may use, beyond the ``subset`` of the rules
5. ``refutation``: the search that could refute an invariant that stays open
6. ``proof``: which invariants are tried, and the obligation of each path
7. ``second_opinion``: what is reported if a random walk violates an invariant
"""
