"""The server process: a member, the store and the Redis listener, assembled.

Begin with ``server``. ``raft_commands`` implements the RAFT commands for operators, and
``reconfiguration`` adds and removes members. ``recovery`` has the commands that need no quorum.
``limits`` gathers the bounds of all parts.
``clock_correction`` sets a cluster clock back that is ahead.
"""
