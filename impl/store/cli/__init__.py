"""The command line: ``python -m impl``, or ``raftctl``. Nothing else imports this package.

``common`` reaches a cluster for all others: ``cluster_commands``, ``host_commands``, ``snapshots``,
``redis_import`` and ``bench`` have one group of commands each. ``survey`` finds the members.
``local_cluster`` starts the nodes of ``cluster up``, ``local_cluster_page`` shows them.
"""
