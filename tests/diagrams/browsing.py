"""A real browser for tests: Chromium, or Firefox if ``BROWSER=firefox``."""

import os
import shutil
from contextlib import contextmanager
from threading import Thread
from urllib.parse import unquote

import pytest
from selenium import webdriver
from selenium.common import NoSuchElementException, StaleElementReferenceException
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import WebDriverWait

from model_check.explorer.server import PageServer

IS_FIREFOX = os.environ.get("BROWSER") == "firefox"
NAMES = ("firefox", "geckodriver") if IS_FIREFOX else ("chromium", "chromedriver")
PROGRAM, DRIVER = map(shutil.which, NAMES)
QUIET = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)
IN_A_BROWSER = [
    pytest.mark.slow,
    pytest.mark.skipif(not (PROGRAM and DRIVER), reason=f"{' or '.join(NAMES)} is missing"),
    pytest.mark.xdist_group("browser"),
]
only_chromium = pytest.mark.skipif(IS_FIREFOX, reason="it needs the tools of Chromium")


SHARE_NAMES = """
    if (document.getElementById("run") && !window.Run) {
      const script = document.createElement("script");
      const more = document.querySelector("aside") ? "randomChoice" : "";
      script.textContent = `Object.assign(window, { Run, byId, ${more} })`;
      document.body.append(script);
    }
"""


class Firefox(webdriver.Firefox):
    """Its scripts do not see the constants of a page, unless those are also on ``window``."""

    def execute_script(self, script, *arguments):
        return super().execute_script(SHARE_NAMES + script, *arguments)


class FirefoxService(webdriver.FirefoxService):
    """Ends the driver by a signal alone."""

    def send_remote_shutdown_command(self):
        """Do not send it: the driver refuses that command, and Selenium leaks the response."""


def start(profile):
    """Start the browser, with a new profile in this directory."""
    if IS_FIREFOX:
        options = webdriver.FirefoxOptions()
        options.add_argument("-headless")
        options.enable_bidi = True
        return Firefox(options, FirefoxService(DRIVER))
    options = webdriver.ChromeOptions()
    options.binary_location = PROGRAM
    for argument in (*QUIET, f"--user-data-dir={profile}"):
        options.add_argument(argument)
    if os.geteuid() == 0:  # Chromium does not start as root otherwise
        options.add_argument("--no-sandbox")
    return webdriver.Chrome(options, webdriver.ChromeService(DRIVER))


def resize(browser, width=1300, height=900):
    """Set the size of the screen, which may be narrower than a window can be."""
    size = {"width": width, "height": height}
    if IS_FIREFOX:
        browser.browsing_context.set_viewport(context=browser.current_window_handle, viewport=size)
    else:
        metrics = size | {"deviceScaleFactor": 1, "mobile": False}
        browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)


@contextmanager
def serving(explorer):
    with PageServer(explorer) as server:
        thread = Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server.url
        finally:
            server.shutdown()
            thread.join()


def text_of(browser, selector):
    return browser.find_element(By.CSS_SELECTOR, selector).text


def click(browser, selector, text):
    next(b for b in browser.find_elements(By.CSS_SELECTOR, selector) if text in b.text).click()


def wait_until(browser, holds):
    """Wait for a condition, and then until the page offers the steps of the displayed state."""
    redrawn = [StaleElementReferenceException, NoSuchElementException]
    waiting = WebDriverWait(browser, 60, poll_frequency=0.03, ignored_exceptions=redrawn)
    waiting.until(lambda _: holds())
    waiting.until_not(lambda _: browser.find_elements(By.CSS_SELECTOR, "[aria-busy=true]"))


def wait_for(browser, selector, text):
    wait_until(browser, lambda: text in text_of(browser, selector))


def saved_file(browser):
    """Return the text that "Save this run" gives."""
    return unquote(browser.find_element(By.ID, "save").get_attribute("href").partition(",")[2])
