"""Verify what the reductions assume about a model, on everything that a search has found.

``side_conditions`` attaches the verification to a search. ``symmetry`` verifies that permuting
processes changes nothing, on the whole ``orbits`` of all values. ``obsolete_messages`` and
``past_facts`` verify that dropping those loses no behaviour; ``read_set_cache`` lets them skip
calls that must have the same result. ``rounds`` verifies that every run can be sorted by
round, and ``purity`` that steps are functions of their arguments.
docs/internals/reductions.md has the proofs.
"""
