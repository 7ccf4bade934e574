"""The refinement mapping from ``spec.raft`` to the abstract protocol, checked on concrete runs.

Reading order:

1. ``abstraction``: the abstract state of a server
2. ``action_mapping``, ``read_mapping``: the abstract actions of a step, and those of its reads
3. ``concrete_steps``: the check that a concrete step is a sequence of these actions
4. ``lemmas_on_concrete_runs``: evaluation of the lemmas on states that ``spec.raft`` reaches
5. ``checked_property``: that check of a step, as a property of a search
"""
