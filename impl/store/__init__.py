"""The key-value server: a member of ``impl.consensus`` that speaks Redis' protocol.

Reading order:

1. ``data``        the keys and values, as a state machine
2. ``redis``       the protocol, and the connections of clients
3. ``scripting``   the worker process that runs Lua scripts
4. ``config``      the settings of a server
5. ``monitoring``  its status, metrics and log
6. ``server``      the server process, and its commands for operators
7. ``cli``         ``raftctl``
"""
