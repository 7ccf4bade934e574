"""Benchmarks of the key-value server.

* ``server`` compares its throughput with etcd and ``pysyncobj_server``, under ``load_generator``.
  It then runs ``write_outage``, ``pauses`` and ``bulk_load``.
* ``script_rate`` compares its scripts per second with those of Redis.
* ``failover`` times elections of real processes, and ``failover_by_round_trip`` of simulated ones.
* ``latency`` sets each kind of request beside its physical limit.
* ``memory`` measures the peak memory, and ``profile_server`` the CPU time of each stage.

``cluster`` has what they share: a client, a polling loop, and the start and end of processes.
"""
