"""Benchmarks of the key-value server.

* ``server`` compares its throughput with etcd, Redis and ``pysyncobj_server``, under
  ``load_generator``. It then runs ``bulk_load``.
* ``write_outage`` compares the pause that clients see in a failover with that of etcd.
* ``script_rate`` compares its scripts per second with those of Redis.
* ``failover_by_round_trip`` times elections on simulated networks.
* ``latency`` sets each kind of request beside its physical limit.
* ``memory`` measures the peak memory, and ``profile_server`` the CPU time of each stage.

``cluster`` has what they share: a client, a polling loop, and the start and end of processes.
``etcd_cluster`` starts etcd.
"""
