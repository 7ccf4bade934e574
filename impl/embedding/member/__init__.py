"""One member inside a user's process, whatever it replicates.

``lifecycle``           start, misuse, failure, status and shutdown
``startup``             taking a member number and its directory
``forking``             what a forked child must not inherit
``replay_marker``       finding the entry that a member cannot get past
``base_state_machine``  the state machine around the user's code, and freezing its state
``guarded_machine``     that state machine for a ``Replica``
``environment``         the context in which the user's code runs
``checksums``           comparing the copies while they run
``replay_check``        comparing a replay of the log with its first run
``live_backup``         saving the state while the member runs
"""
