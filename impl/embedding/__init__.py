"""Consensus inside a user's process. Programs import it as ``checked_raft``.

For every embedded member, also that of ``impl.replica``:

``lifecycle``                start, misuse, failure, status and shutdown
``base_state_machine``       the state machine around the user's code, and freezing its state
``checksums``                comparing the copies while they run
``backups``                  saving a running member (stopped: ``impl.embedded_offline_backup``)

For a replicated dataclass:

``replicated``               the API; ``blocking`` is the same without asyncio
``schema``                   ``@command``, and the checks of the class
``dataclass_state_machine``  its state machine
``internal_state``           leases, code versions and membership requests
``exactly_once_calls``       batching and retrying calls
``result_encoding``          the values and exceptions that calls return
``encoding``                 a large value as MessagePack, in verified pieces
"""
