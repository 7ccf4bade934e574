"""Judging what a search has met: claims in ``properties``, and what the reductions rest on.

``combinations`` finds the values that claims speak of. ``symmetry`` verifies that names make no
difference, ``side_conditions`` that nothing is lost with what is forgotten; ``alike`` spares it
questions that have the same answer.
"""
