"""The rules for disks that are lost, copied or restored. Raft itself assumes that none ever is.

``protocol`` connects them, from a node's first start to a replaced disk. It may be read first.

1. ``identity``: cluster IDs, bootstrapping, and which server a data directory is
2. ``divergence``: detecting that two logs differ, which only a stale copy can cause
3. ``fencing``: which data directories are stale, replaced or contradicted
4. ``replacement``: replacing a server that has lost its disk (§6)
5. ``events``: the state, the events and the effects of the protocol
6. ``protocol``: its ``step``
"""
