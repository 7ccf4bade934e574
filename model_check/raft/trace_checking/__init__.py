"""Check a run of any implementation of Raft against the five properties of ``spec.invariants``.

``lines`` reads the format of docs/raft/your-raft.md, and ``nodes`` follows each node through its
lines. ``comparisons`` chooses the values that each property is called with, as ``rules`` does for
the rules of one node. ``elections`` applies the two rules about votes, which compare
several nodes. ``verdict`` calls them all and reports.
"""
