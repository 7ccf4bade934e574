"""``python -m impl`` on a machine whose clock is wrong.

python -m tests.support.wrong_clock_server 3600 serve ...
"""

import sys
import time

from impl.__main__ import main

if __name__ == "__main__":
    right, ahead_ns = time.time_ns, int(sys.argv.pop(1)) * 10**9
    time.time_ns = lambda: right() + ahead_ns
    time.time = lambda: time.time_ns() / 1e9
    main()
