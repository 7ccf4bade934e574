"""Time. ``local`` is a node's clock and its timers; ``cluster`` the time by which keys expire."""
