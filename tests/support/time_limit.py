"""End a test that hangs, and show where each of its threads is."""

import faulthandler
import os

import pytest

LIMITS_S = {"long": 4 * 3600, "slow": 1200}
"""The limits of the tests with these markers."""
QUICK_LIMIT_S = 300


class TimeLimit:
    """A plugin that limits the setup, the call and the teardown of each test.

    It ends the process. A signal would not do: the checker uses ``SIGALRM``, Hypothesis would
    repeat the example, and no handler runs while C code hangs.
    """

    def __init__(self, config: pytest.Config) -> None:
        self._given = config.getoption("--time-limit")
        self._stderr = os.dup(2)  # during a test, pytest captures the original

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item):
        marked = [limit for name, limit in LIMITS_S.items() if item.get_closest_marker(name)]
        limit_s = self._given or max(marked, default=QUICK_LIMIT_S)
        faulthandler.dump_traceback_later(limit_s, file=self._stderr, exit=True)
        try:
            return (yield)
        finally:
            faulthandler.cancel_dump_traceback_later()

    pytest_runtest_setup = pytest_runtest_teardown = pytest_runtest_call
