"""Is a change to the rules of Raft safe? ``python -m model_check --variant`` answers that.

``ladder`` lists the bounds at which the classic bugs show, ``climb`` checks the rules at each of
them, and ``answer`` draws the conclusion. ``scenarios`` lead to states that are too deep for a
search from the start. ``executed_lines`` and ``code_proof`` notice an edit that the searches miss.
"""
