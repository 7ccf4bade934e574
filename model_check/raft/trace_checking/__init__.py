"""Check a run of any implementation of Raft against the five properties of ``spec.invariants``.

``lines`` reads the format of docs/raft/your-raft.md, and ``nodes`` follows each node through its
lines. ``comparisons`` chooses the values that each property is called with, and ``verdict`` calls
it and reports the result. Nothing here states a property or a rule of Raft.
"""
