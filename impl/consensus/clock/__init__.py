"""Time: ``local`` has a node's clock and timers, and ``cluster`` the clock for key expiry."""
