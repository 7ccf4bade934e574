"""Stable storage: the data directory of one node.

Start with ``storage``. ``journal`` holds term, vote and log, and ``snapshots`` the snapshot files.
``files`` has the steps that make a file durable, and ``writer_threads`` writes without blocking the
node. ``application_marker`` records which kind of state machine a directory is for.
"""
