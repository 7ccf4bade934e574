"""The clients of the stateful tests. All use the same few keys, and share one history.

``traffic``         runs all clients, singly or as a steady load; start reading here
``generator``       draws requests from the store's table of commands
``client``          a connection that pipelines requests, selects databases and watches keys
``cache``           such a connection with a client-side cache, which the server must invalidate
``sessions``        a client that retries, whose requests must execute exactly once
``library_client``  the same through ``impl.client``
``watcher``         follows changes with ``XREAD``, and must see each one once and in order
``lock_users``      contenders for the locks of ``impl.client`` or of the library
"""
