"""Raft as pure functions: the specification that the checker explores and the server runs.

Read it alongside the extended Raft paper (Ongaro, Ousterhout: "In Search of an Understandable
Consensus Algorithm", https://raft.github.io/raft.pdf). **Start with ``raft``, which is Figure 2,
and ``invariants``, which is Figure 3.** In all files §5.2 is a section of the paper, and D9.6 is
section 9.6 of Ongaro's dissertation (https://github.com/ongardie/dissertation). docs/raft.md lists
the deviations from the paper, with their reasons.

A file imports only those above it. Types and definitions:

1. ``state``: Figure 2, "State": persistent and volatile state
2. ``messages``: Figure 2: the RPCs
3. ``events``: the inputs and outputs of a step, and the durability contract
4. ``options``: which extensions are switched on
5. ``log``: reading and building logs (§5.3, §5.4.1)
6. ``quorum``: majorities (§5.2, §6)
7. ``membership``: the configuration in force (§6)

Extensions, which Figure 2 calls by name:

8. ``parallel_writes``: a leader writes to disk while it replicates (D10.2.1)
9. ``leader``: helpers shared by Figure 2 and the extensions: appending, building requests
10. ``flow_control``: pipelining and fast backtracking (D10.2.2, §5.3)
11. ``snapshot``: log compaction (§7)
12. ``leases``: leader leases (D6.4.1)
13. ``reads``: ReadIndex (§8, D6.4)
14. ``transfer``: leadership transfer (D3.10)
15. ``check_quorum``: check-quorum, and protection against disruptive servers (D6.2, §6)
16. ``pre_vote``: pre-vote (D9.6)
17. ``reconfiguration``: membership changes (§6)

The protocol, and the rules for its drivers:

18. ``raft``: **Figure 2**: ``step(options, server, event) -> (server, effects)``
19. ``identity``: cluster IDs, bootstrapping, and which server a data directory is
20. ``divergence``: detecting that two logs differ, which only a stale copy can cause
21. ``fencing``: which data directories are stale, replaced or contradicted
22. ``replacement``: replacing a server that has lost its disk (§6)
23. ``history_variables``: the initial cluster, and its history variables
24. ``disk``: durable state, pending writes, and the messages that wait for them
25. ``sessions``: client sessions, so that a retried command takes effect once (§8)
26. ``clients``: what clients request and observe (§8)

What is checked:

27. ``reduction_hints``: obsolete and equivalent messages, for the checker's reductions
28. ``invariants``: **Figure 3**; the folder ``properties`` has all other properties
29. ``progress``: goals: an election and a commit must always remain possible

Two files are not about Raft: ``persistent_sequence`` is a long sequence that is cheap to append to,
and ``fast_replace`` is a faster ``dataclasses.replace``.
"""
