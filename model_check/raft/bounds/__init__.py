"""What a search of Raft covers.

``setup`` describes the bounds and what each one hides, and ``flags`` builds them from flags.
``quorum_sizes`` says where the quorums of edited rules are not majorities. ``sizes`` estimates a
search from the runs in ``measured_runs.json``. ``idle_extensions`` names the extensions of which
the bounds allow nothing.
"""
