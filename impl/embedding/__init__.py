"""Consensus inside a user's process. Programs import it as ``checked_raft``.

For every embedded member, also that of ``impl.replica``:

``host``          start, misuse, failure, status and shutdown
``application``   the state machine around the user's code, and freezing its state
``checksums``     comparing the copies while they run
``backups``       saving a running member; ``impl.recovery`` saves and restores stopped ones

For a replicated dataclass:

``replicated``    the API; ``blocking`` is the same without asyncio
``schema``        ``@command``, and the checks of the class
``objects``       its state machine, with ``internal_state`` for leases, versions and members
``exactly_once_calls``         batching and retrying calls; ``results`` brings back values and
exceptions ``encoding``      a large value as MessagePack, in verified pieces
"""
