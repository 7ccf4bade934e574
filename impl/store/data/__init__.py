"""The replicated key-value store: a deterministic state machine, without I/O.

Begin with ``store``. ``database`` has the keys and the operations on them, and ``revisions`` the
log's time, revisions and changes; ``glob`` and ``floats`` behave as in Redis. ``limits`` bounds the
store's memory. ``operations`` has the decorators that declare an operation, and ``cost`` estimates
the work of a batch.

``cow_map`` and ``sessions_copy`` make a copy of the store cheap. On such a copy the leader checks
``preconditions`` in a ``dry_run``, and executes the commands behind a ``batch_header`` in advance.
"""
