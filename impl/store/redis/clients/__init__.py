"""Who is connected, and how clients find the leader.

``auth`` is the identity of one client: AUTH, HELLO and its name. ``registry`` lists, pauses and
closes connections, which it sees through ``interfaces``. ``sentinel`` answers where the leader is,
and ``leader_announcements`` reports when that changes.
"""
