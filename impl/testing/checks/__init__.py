"""Checks of a simulated cluster, between the steps of a test. Each raises ``AssertionError``.

``properties``       the properties of ``spec``, on the steps of real nodes
``cluster_time``     keys expire neither early nor late
``lost_time``        by how much they may be late after changes of leader
``recovery``         convergence, equal replicas and bounded resources, once all faults have ended
``promptness``       a healthy cluster answers within a few round trips and fsyncs
``pending_requests`` no request waits for a dead leader once there is a new one
``slow_leader``      clients are served although the leader's links are overloaded
``lock_handover``    a lock goes to the next waiter at once
``fencing``          no intact node is fenced, and no two ready replicas differ
``fault_reports``    whether a lasting fault is reported to the operator
"""
