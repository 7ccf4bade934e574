"""Benchmarks of the model checker.

* ``features`` records the size and the time of each search of Raft.
* ``spin`` compares the checker with SPIN, on ``election`` and on three of the examples.

Both run the checker through ``timed_run``.
"""
