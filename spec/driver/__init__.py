"""The rules for a driver: the code that calls ``step`` and executes its effects.

1. ``disk``: durable state, pending writes, and the messages that wait for them
2. ``sessions``: client sessions, so that a retried command takes effect once (§8)
3. ``clients``: what clients request and observe (§8)
4. ``timers``: the limits of the timers, with which the time bounds are proved (§5.6)
5. ``forwarding``: when a forwarded write is certainly lost, and may be sent again (D6.2)
6. ``learners``: whom a learner asks for a read index
7. ``clock``: the time on log entries, which never gains on real time
"""
