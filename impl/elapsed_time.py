"""The monotonic clock of a node, and of the holder of a lock.

The event loop's clock stands still while the machine sleeps, and uvloop's has whole milliseconds.
"""

import time
from functools import partial

COUNTS_SLEEP = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""On Linux only this clock runs while the machine sleeps; elsewhere the monotonic one does."""
monotonic = partial(time.clock_gettime, COUNTS_SLEEP)
"""Returns seconds since an arbitrary moment."""
