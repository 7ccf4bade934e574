"""One member of a cluster, for any state machine. It knows neither the store nor the library.

Those are its *front ends*. Each may extend the member's settings, limits, status and health checks,
and gives it the ``spelling`` of settings and commands in messages.

Reading order:

1. ``node``        a member without I/O: what to write, send, apply and answer, and when
2. ``clock``       local time and cluster time
3. ``storage``     what survives a crash
4. ``transport``   messages between members
5. ``membership``  who may take part: cluster identity, fencing, replacing a lost disk
6. ``config``      settings, addresses and TLS
7. ``member``      a node with its disk and its peers, assembled
8. ``sessions``    the table with which a state machine executes each request once
9. ``health``      the ``health_conditions`` of a node, and its status
10. ``backup``     saving and restoring a cluster

``trace_recording`` records a node's events, so that the checker can replay them.
``background_free`` returns memory to the system, and ``background_tasks`` restarts failed upkeep.
``containment`` keeps an error in serving one client from stopping the node.
``worker_threads`` runs blocking work beside the event loop.
"""
