"""What must hold on each path of a symbolic step.

Reading order:

1. ``type_invariant``: a step returns values of the declared types
2. ``contracts``: helper rules that are proved once, and the contracts that callers assume
3. ``driver``: the obligations about snapshot data, durable_index and responses
4. ``step``: all obligations of a step, given the actions from ``refinement.action_mapping``
5. ``progress_ranking``: ranking functions: round trips lead to a leader and a committed log
"""
