"""What members send each other, and where they are.

``address`` reads ``host:port``. ``wire`` turns messages into bytes. ``transport`` keeps
``connections`` to all members, which begin with a ``handshake``. ``book`` is the replicated list of
the members' addresses. ``health`` names what is wrong with a member.
"""
