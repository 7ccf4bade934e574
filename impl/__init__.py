"""The replicated store: ``spec.raft.step`` on sockets and disks. No rule of Raft stands here.

Reading order:

1. ``node``     one member without I/O: what to write, send, apply and answer, and when
2. ``storage``  what survives a crash
3. ``peers``    what members say to each other
4. ``machine``  what can be replicated: the contract of a state machine
5. ``store``    the key-value store, a state machine
6. ``redis``    Redis' protocol for clients of the store
7. ``member``   a node with its disk and its peers, assembled
8. ``admin``    the whole process, its settings, and what operators see and change
9. ``cli``      the command line

For programs that use it there are ``client`` (reads, writes and watches a store) and ``replica``
(replicates an object of your own); ``errors`` has the exceptions that both raise, ``connection``
speaks with one node for the client and the command line.
``returning`` brings back a member that has lost its disk, and ``faults`` names its problems.
``recording`` keeps what happens to a node, so that the checker can replay it, and ``freeing`` gives
memory back to the system.
``docs/architecture.md`` follows a ``SET`` through all of it.
"""
