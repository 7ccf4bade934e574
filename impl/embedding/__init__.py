"""Consensus inside a user's process. Programs import it as ``checked_raft``.

For every embedded member, also that of ``impl.replica``:

``lifecycle``                start, misuse, failure, status and shutdown
``options``                  the keyword arguments
``startup``                  taking a member number and its directory
``forking``                  what a forked child must not inherit
``replay_marker``            finding the entry that a member cannot get past
``base_state_machine``       the state machine around the user's code, and freezing its state
``environment``              the stack and the context in which that code runs
``checksums``                comparing the copies while they run
``backups``                  saving a running or a stopped member

For a ``Replica``:

``guarded_machine``          the wrapper around the user's state machine

For a replicated dataclass:

``replicated``               the API; ``blocking`` is the same without asyncio
``commands``                 ``@command``, and calls in the log
``schema``                   the checks of the class
``dataclass_state_machine``  its state machine, with ``object_snapshots``
``versions``                 comparing the class with stored types, and with the peers' classes
``internal_state``           leases, code versions and membership requests
``object_leases``            the locks' side of that state
``exactly_once_calls``       batching and retrying calls
``kept_replies``             the replies that a retry may need
``result_encoding``          the values and exceptions that calls return
``codec``                    the encoding of all values; ``format_1`` is its predecessor
"""
