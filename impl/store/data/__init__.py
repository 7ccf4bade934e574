"""The replicated key-value store: a deterministic state machine, without I/O.

Begin with ``store``. ``database`` has the keys and the operations on them, ``revisions`` the log's
time, revisions and changes, and ``cow_map`` a
copy-on-write map for snapshots; ``glob`` and ``floats`` behave as in Redis. The leader checks
``preconditions`` before a command enters the log, with the help of a ``dry_run``. Both see the
store through its ``interface``. ``limits`` bounds the store's memory. ``operations`` has the
decorators that declare an operation, and ``cost`` estimates the work of a batch.

``speculation`` is the state at the end of the leader's log, on which it executes the commands
behind a ``batch_header`` in advance.
"""
