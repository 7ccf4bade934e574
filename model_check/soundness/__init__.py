"""Verifies what the reductions assume about a model, on everything that a search has found.

``side_conditions`` attaches the verification to a search. ``symmetry`` verifies that renaming
processes changes nothing, ``relevance`` that no behaviour is lost with obsolete messages and past
facts; ``read_set_cache`` spares it the calls that must have the same answer. ``purity`` verifies
that steps are functions of their arguments. docs/reductions.md has the proofs.
"""
