"""Messages between members.

``wire`` encodes messages. ``links`` keeps ``connections`` to all members, each of which begins with
a ``handshake``. ``resolver`` looks up their names. ``legacy`` translates for earlier releases.
"""
