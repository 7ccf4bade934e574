"""Benchmarks of the model checker. ``python -m benchmarks.checker`` times its main job.

* ``features`` records the size of each search of Raft. Both use ``timed_run``.
* ``peers`` compares checkers on one model, ``election`` or ``bitpacked_election``, each through
  ``run_one_checker``; see ../README.md.
* ``models`` compares them on the examples, also with ``naive_search``.
"""
