"""Prove by symbolic execution that the functions of ``spec`` refine the abstract protocol.

Reading order:

1. ``executor``: the symbolic executor: branches, path conditions and path merging
2. ``values``: symbolic numbers, servers, configurations and sets
3. ``sequences``: symbolic sequences, generators over them, and per-server tables
4. ``builtin``: symbolic versions of the built-in functions that the rules use
5. ``records``, ``pending_reads``: records with lazy fields; the reads that wait at a leader
6. ``lift``: the functions of ``spec``, the same code objects, with these built-in functions
7. ``server``: a symbolic server, constrained only by the invariant
8. ``events``: symbolic events, and messages constrained by what their sender proved
9. ``contracts``: helper rules that are proved once, and the contracts that callers assume
10. ``obligations``: the proof obligations of a step, given the actions from ``refinement_mapping``
11. ``progress_ranking``: ranking functions: round trips lead to a leader and a committed log
12. ``prove_refinement``: proves the obligations of every path with z3, in several processes
13. ``concretize``: a small concrete counterexample for an unproved path
14. ``covered_events``: which events are covered, and which functions they use
15. ``unsupported``: an expression that the executor cannot run, and what to write instead
"""
