"""Prove that the server's session table executes each request at most once (§8, D6.3).

The methods of ``impl.consensus.sessions.Sessions`` are executed symbolically, on a table of any
size.

Reading order:

1. ``table``: a symbolic table, which tracks one arbitrary request
2. ``methods``: the subset of Python in which the methods are written, and its translation
3. ``at_most_once``: the theorem, its inductive invariant, and the obligations of each path
4. ``concrete_run``: a run of the real table, which shows that requests do execute
"""
