"""The data directory of one node: what survives a crash.

Begin with ``storage``. ``journal`` holds term, vote and log, ``snapshots`` the snapshot files,
``files`` the steps that make any file durable, ``threads`` writes without holding up the node.
``application`` records which kind of state machine a directory is for.
"""
