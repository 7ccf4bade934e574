"""Raft as pure functions: the specification that the checker explores and the server runs.

Read it alongside the extended Raft paper (Ongaro, Ousterhout: "In Search of an Understandable
Consensus Algorithm", https://raft.github.io/raft.pdf). **Start with ``raft``, which is Figure 2,
and ``invariants``, which is Figure 3.** In all files §5.2 is a section of the paper, and D9.6 is
section 9.6 of Ongaro's dissertation (https://github.com/ongardie/dissertation).
docs/raft/raft.md lists the deviations from the paper, with their reasons.

The files here are Raft as in §5. Each imports only those above it:

1. ``state``: Figure 2, "State": persistent and volatile state
2. ``messages``: Figure 2: the RPCs
3. ``events``: the inputs and outputs of a step, and the durability contract
4. ``options``: which extensions are switched on
5. ``log``: reading and building logs (§5.3, §5.4.1)
6. ``quorum``: majorities (§5.2, §6)
7. ``membership``: the configuration in force (§6)
8. ``leader``: appending to the leader's log, and building its requests
9. ``raft``: **Figure 2**: ``step(options, server, event) -> (server, effects)``
10. ``invariants``: **Figure 3**

The folders have the rest:

* ``extensions``: membership changes, snapshots, reads, and what the dissertation adds
* ``driver``: the rules for the code that calls ``step``: disks, clients, sessions and clocks
* ``recovery``: lost disks, stale copies and restored clusters, which the paper does not consider
* ``properties``: all that is checked beyond Figure 3
"""
