"""Cluster membership. The rules are in ``spec.recovery.identity``, ``fencing``, ``replacement``.

Begin with ``admission``, which decides whose messages count; ``exclusions`` has its reasons, and
``routing`` passes the messages. ``identity_keeper`` and ``evidence_keeper`` maintain a directory's
identity and its evidence about lost data, which ``identity_files`` stores. ``invitation`` says
which cluster an empty node may join. ``reconciler`` makes every change of the members.
``address_book`` is the replicated list of the members' addresses, and ``contacts`` decides to which
a node connects.

Operators add and remove members with ``change_commands``; ``recovery_commands`` need no quorum.
Both ask ``reachability`` which members are up.
"""
