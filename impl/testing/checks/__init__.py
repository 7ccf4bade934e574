"""Checks of a simulated cluster, between the steps of a test. Each raises ``AssertionError``.

``cluster_time``     keys expire neither early nor late
``recovery``         convergence, equal replicas and bounded resources, once all faults have ended
``promptness``       a healthy cluster answers within a few round trips and fsyncs
``pending_requests`` no request waits for a dead leader once there is a new one
``slow_leader``      clients are served although the leader's links are overloaded
``fencing``          no intact node is fenced, and no two ready replicas differ
"""
