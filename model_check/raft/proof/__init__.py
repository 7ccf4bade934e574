"""A proof of Raft's safety by an inductive invariant, for any servers, terms and logs.

Reading order:

1. ``logic``: logical operators that work on both z3 terms and Python values
2. ``state``: the abstract state: Figure 2, the network, and history
3. ``actions``: the abstract protocol, as guarded actions
4. ``lemmas``: the inductive invariant and the theorems that follow from it
5. ``theory``: which actions and lemmas make up which proof
6. ``prover``: the proof obligations: one query per lemma and action
7. ``quorums``: the proof that quorums intersect, for any finite sets of servers
8. ``refinement``: the check that a concrete step of ``spec.raft`` refines the protocol
9. ``lemmas_on_concrete_runs``: evaluation of the lemmas on states that ``spec.raft`` reaches
10. ``symbolic``: refinement for every server, by symbolic execution of ``spec``
11. ``timing``, ``sessions``: beyond safety: time bounds, and at-most-once execution of requests

``snapshots``, ``membership`` and ``reads`` extend 2, 3 and 4 with §7, §6 and §8 of the paper.
``refinement_mapping``, ``abstraction`` and ``read_refinement`` are the refinement mapping for
actions, logs and reads. ``counterexample`` explains a failed obligation. ``reductions`` and
``rounds`` prove two reductions of the checker. ``smt_lib`` exports queries, and gives them to cvc5.

Actions and lemmas are ordinary Python functions. Called with z3 terms they give the formulas that
are proved; called with numbers and sets they are predicates on concrete states of ``spec``.
So the proof and the checks share one definition.
"""
