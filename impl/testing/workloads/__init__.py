"""The clients of the stateful tests. Each kind checks the guarantee that it relies on.

``traffic``    runs all of them, singly or as a steady load; start reading here
``clients``    plain clients that record a history
``sessions``   retries requests, which must execute exactly once
``scripts``    reads and writes in Lua scripts, which must be atomic
``pipeline``   sends writes without waiting, which must take effect in order
``lock``       takes a lock, which must last for its time to live
``expiry``     reads a key as it expires, after which no node may return it
``cache``      caches values, which the server must invalidate
``watcher``    follows changes with ``XREAD``, and must see each one once and in order
``quota``      fills the store, which must refuse to grow beyond ``maxmemory``
"""
