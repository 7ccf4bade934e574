"""The limits of a driver's timers, as fractions of the minimum election timeout (§5.6).

The time bounds are proved with these, and the server derives its own limits from them.
"""

from fractions import Fraction

from spec.extensions.check_quorum import MAX_MISSED

MISSED_AFTER = Fraction(1, MAX_MISSED)
"""The shortest interval between two heartbeat timeouts that count as missed."""
TOLERATED_SILENCE = (MAX_MISSED - 1) * MISSED_AFTER
"""After a shorter silence, no follower forgets its leader, and no leader steps down.

The first heartbeat timeout may come at once, so one interval does not count.
"""
