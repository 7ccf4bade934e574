"""The rules beyond Figure 2, which ``spec.raft`` calls by name.

A file imports only those above it:

1. ``parallel_writes``: a leader writes to disk while it replicates (D10.2.1)
2. ``flow_control``: pipelining and fast backtracking (D10.2.2, §5.3)
3. ``snapshot``: log compaction (§7)
4. ``leases``: leader leases (D6.4.1)
5. ``reads``: ReadIndex (§8, D6.4)
6. ``transfer``: leadership transfer (D3.10)
7. ``check_quorum``: check-quorum, and protection against disruptive servers (D6.2, §6)
8. ``pre_vote``: pre-vote (D9.6)
9. ``reconfiguration``: membership changes (§6)
"""
