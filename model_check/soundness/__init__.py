"""Verify what the reductions assume about a model, on everything that a search has found.

* ``side_conditions`` attaches the verification to a search.
* ``symmetry``: renaming the processes changes no step.
* ``rounds``: every run can be sorted by round.
* ``frozen_forms``: a process that is behind takes the steps of its frozen form.
* ``state_properties``: neither changes a verdict, on whole ``orbits``.
* ``obsolete_messages`` and ``past_facts``: dropping those loses no behaviour.
  ``skipped_deliveries`` evaluates the steps that are dropped with the messages.
* ``purity``: steps are functions of their arguments.

``read_sets`` saves the calls that must have the same result. docs/internals/reductions.md has the
proofs.
"""
