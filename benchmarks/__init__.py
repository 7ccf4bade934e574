"""The benchmarks; BENCHMARKS.md has their results.

* ``checker``          the model checker, alone and against SPIN
* ``store``            the key-value server, alone and against etcd, Redis and PySyncObj
* ``embedded``         the library, against PySyncObj
* ``growth``           how the time of each command grows with its input
* ``simulator``        the simulator of the stateful tests
* ``compare_commits``  two checkouts, in alternating runs
* ``common``           what they share
"""
