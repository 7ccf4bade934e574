"""Checks of a simulated cluster, between the steps of a test. Each raises ``AssertionError``.

``properties``       the properties of ``spec``, on the steps of real nodes
``history``          the requests of all clients are linearizable, in the order of the log
``reference``        what a request may return and change on a single store
``versions``         the state of the store after each committed command
``cluster_time``     keys expire neither early nor late
``recovery``         convergence, equal replicas and bounded resources, once all faults have ended
``promptness``       a healthy cluster answers within a few round trips and fsyncs
``availability``     and so does one in which a follower fails
``fencing``          no intact node is fenced, and no two ready replicas differ
``fault_reports``    whether a lasting fault is reported to the operator
"""
