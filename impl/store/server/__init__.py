"""The server process: a member, the store and the Redis listener, assembled.

Begin with ``server``. ``raft_commands`` implements the RAFT commands for operators.
``offline_backup`` saves and restores directories. ``limits`` gathers the bounds of all parts.
``clock_correction`` sets a cluster clock back that is ahead.
"""
