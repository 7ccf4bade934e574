"""The command line: ``python -m impl``, or ``raftctl``. Nothing else imports this package.

``connection`` reaches a cluster for all others: ``cluster``, ``host_commands``, ``snapshots``,
``redis_import`` and ``bench`` have one group of commands each. ``local_cluster`` starts the nodes
of ``cluster up``, ``local_page`` shows them.
"""
