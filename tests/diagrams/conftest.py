"""The browser of the tests of pages."""

import pytest

from tests.diagrams import browsing


@pytest.fixture(scope="module")
def started_browser(tmp_path_factory):
    with browsing.start(tmp_path_factory.mktemp("browser")) as driver:
        yield driver


@pytest.fixture
def browser(started_browser):
    browsing.resize(started_browser)
    return started_browser


@pytest.fixture(params=[375, 1280])
def width(request, browser):
    """Set the width of the screen, which is 600 pixels high."""
    browsing.resize(browser, request.param, 600)
    return request.param
