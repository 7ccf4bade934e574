"""Redis' protocol for clients. A command passes through these files, in this order:

- ``listener`` accepts clients; ``connection`` is one client on TCP; ``services`` is what all share.
- ``parser`` turns bytes into commands.
- ``session`` looks a command up in ``commands`` and decides what it asks for (``command_actions``).
  ``transactions``: MULTI to EXEC; ``auth``: AUTH, HELLO, names; ``config_command``: CONFIG;
  ``sentinel``: where the leader is, which ``leader_announcements`` follows.
- ``pipeline`` executes the actions in order, in the groups that ``pipeline_batches`` chooses.
- ``batching`` combines the commands of many clients into one request to the node.
- ``replies`` encodes the results, and ``tls_layer`` encrypts them.

``client_memory_limit`` and ``fair_scheduling`` keep greedy clients from delaying others;
``client_registry`` lists, pauses and closes connections. ``change_stream`` serves changes, and
``xread_execution`` holds the XREADs that wait for one. ``tracker`` invalidates the client-side
caches in the ``tracking_table``, by the options in ``tracking``. These parts see a connection
through ``client_interfaces``.

``scripts`` decides where an EVAL runs. Most go to the leader in ``prepared_batches``, where
``entry_preparation`` replaces them by their effects. At any node, a ``script_runner`` has a worker
interpret a script (``script_messages``), and ``script_calls`` executes its commands.
"""
