"""The server process: a member, the store and the Redis listener, assembled.

Begin with ``server``. ``raft_commands`` implements the RAFT commands for operators, and
``reconfiguration`` adds and removes members. ``limits`` gathers the bounds of all parts.
"""
