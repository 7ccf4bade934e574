"""Run another Raft in Python, which has five methods. ``trace_checking`` says what is right.

``protocol`` has those methods, and ``host`` calls them. ``cluster`` connects live nodes, and
``machine`` lets Hypothesis drive that. ``saving`` turns a node into an immutable value, so that
``model`` can give it to the checker.
"""
