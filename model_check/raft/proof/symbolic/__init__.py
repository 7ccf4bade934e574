"""Prove by symbolic execution that the functions of ``spec`` refine the abstract protocol.

Reading order:

1. ``executor``: the symbolic executor: branches, path conditions and path merging
2. ``values``: symbolic numbers, servers, configurations and sets
3. ``sequences``: symbolic sequences, and per-server tables
4. ``records``, ``pending_reads``: records with lazy fields; the reads that wait at a leader
5. ``subset``: the Python that rules may use, and what it means on these values
6. ``lift``: the rules and the checking functions on symbolic values; ``builtin``: the built-ins of
   the latter; ``merging``: one decision for all paths of a function
7. ``scope``: what the proof fixes, excludes or assumes on purpose
8. ``schema``: symbolic records, derived from the types of ``spec``
9. ``server``: a symbolic server, constrained only by the invariant
10. ``events``: symbolic events, and messages constrained by what their sender proved
11. ``type_invariant``: the check that a step returns values of the declared types
12. ``contracts``: helper rules that are proved once, and the contracts that callers assume
13. ``obligations``: the proof obligations of a step, given the actions from ``refinement_mapping``;
    ``driver_obligations``: those about snapshot data, durable_index and responses
14. ``progress_ranking``: ranking functions: round trips lead to a leader and a committed log
15. ``sources``: the source of the rules, and the definitions that each step may use
16. ``module_syntax``: what a module of the rules may have outside the bodies of its functions;
    ``gaps``: that, and the other parts of edited rules that the proof would miss, leave it open
17. ``prove_refinement``: proves the obligations of every path with a solver, in several processes
18. ``concretize``: a small concrete counterexample for an unproved path
19. ``covered_events``: which events are covered, and which functions they use
20. ``unsupported``: an expression that the executor cannot run, and what to write instead
"""
