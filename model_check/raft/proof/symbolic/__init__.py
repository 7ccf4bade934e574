"""Prove by symbolic execution that the functions of ``spec`` refine the abstract protocol.

Reading order:

1. ``execution``: the symbolic executor, and its values
2. ``subset``: the Python that rules may use, and what it means on these values
3. ``lift``: the rules and the checking functions on symbolic values
4. ``scope``: what the proof fixes, excludes or assumes on purpose
5. ``inputs``: an arbitrary server, and an arbitrary event
6. ``obligations``: what must hold on each path of a step
7. ``coverage``: the checks that the proof misses no part of the rules
8. ``prove_refinement``: proves the obligations of every path with a solver, in several processes
9. ``invariants``: proves the functions of ``spec.invariants`` from the lemmas
10. ``proved_properties``: which properties of ``spec`` a finished proof has proved

For a path that stays open, ``concretize`` finds a small concrete counterexample, and
``unsupported`` explains an expression that the executor cannot run.
"""
