"""Cluster membership. The decisions are those of ``spec.recovery.protocol``.

Begin with ``admission``, which applies them to the connections; ``exclusions`` has its reasons, and
``routing`` passes the messages. ``keeper`` runs the protocol, and has a directory's identity and
its evidence about lost data, which ``identity_files`` stores. ``invitation`` says which cluster the
settings name. ``reconciler`` makes every change of the members.
``address_book`` is the replicated list of the members' addresses, and ``contacts`` decides to which
a node connects.

Operators add and remove members with ``change_commands``; ``recovery_commands`` need no quorum.
Both ask ``reachability`` which members are up.
"""
