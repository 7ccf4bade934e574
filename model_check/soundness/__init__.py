"""Verify what the reductions assume about a model, on everything that a search has found.

``side_conditions`` attaches the verification to a search. ``symmetry`` verifies that permuting
processes changes no step, and ``state_properties`` that it changes no verdict on whole ``orbits``.
``obsolete_messages`` and
``past_facts`` verify that dropping those loses no behaviour; ``skipped_deliveries`` evaluates
the steps of dropped messages, once for each case that ``read_sets`` distinguishes.
``rounds`` verifies that every run can be sorted by
round, and ``purity`` that steps are functions of their arguments.
docs/internals/reductions.md has the proofs.
"""
