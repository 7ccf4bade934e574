"""The status page of a real cluster, in a browser: it shows nothing old or unknown as current."""

import re
import time
from contextlib import closing

import pytest
from redis import Redis
from selenium.webdriver.common.by import By

from impl.store.cli.local_cluster import STOP_S, LocalCluster
from impl.store.cli.local_cluster_page import LocalPage
from tests.diagrams.browsing import IN_A_BROWSER, click, text_of, wait_for, wait_until
from tests.support.processes import free_port

pytestmark = IN_A_BROWSER


@pytest.fixture
def cluster(tmp_path):
    cluster = LocalCluster.open(tmp_path, size=3, port=free_port())
    try:
        list(cluster.start())
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture
def page(browser, cluster):
    with closing(LocalPage(cluster.http, cluster.actions)) as page:
        browser.get(page.url)
        wait_until(browser, lambda: leader_in(browser))
        yield page


def leader_in(browser):
    return "".join(re.findall(r"^(n\d) is the leader", text_of(browser, "#summary")))


def press(browser, node, action, then):
    click(browser, f"#{node} button", action)
    wait_until(browser, lambda: then in buttons_of(browser, node))


def buttons_of(browser, node):
    buttons = browser.find_elements(By.CSS_SELECTOR, f"#{node} button")
    return [button.text for button in buttons if button.is_enabled()]


@pytest.mark.usefixtures("page")
def test_a_failover_leaves_earlier_elections_as_they_were(browser):
    leader = leader_in(browser)
    wait_for(browser, "#elections", f"{leader} led term")
    earlier = text_of(browser, "#elections")
    press(browser, leader, "stop", then="start")
    assert "you stopped it" in text_of(browser, f"#{leader}")
    assert buttons_of(browser, leader) == ["start"]
    wait_until(browser, lambda: leader_in(browser) not in ("", leader))
    assert re.search(r"lags by\s+unknown", text_of(browser, f"#{leader}"))
    press(browser, leader, "start", then="stop")
    wait_for(browser, "#nodes", f"{leader}: follower")
    for node in "n1", "n2", "n3":
        press(browser, node, "stop", then="start")
    browser.refresh()
    wait_for(browser, "#summary", "no node responds")
    assert text_of(browser, "#elections").endswith(earlier)


@pytest.mark.usefixtures("page")
def test_each_fault_lasts_until_it_is_ended_and_a_pause_is_no_load(browser, cluster, width):
    with Redis(port=cluster.ports[1].clients) as client, client.pipeline(False) as pipeline:
        for _ in range(3000):
            pipeline.set("k", "v")
        pipeline.execute()
    wait_for(browser, "#n1 dl", "entries")
    browser.refresh()  # so that the curve begins after the load
    wait_for(browser, "#rate-now", "commands per second")
    press(browser, "n1", "cut off", then="reconnect")
    press(browser, "n1", "pause", then="resume")
    wait_for(browser, "#n1", "not responding")
    press(browser, "n1", "resume", then="pause")
    wait_for(browser, "#n1 dl", "entries")
    assert buttons_of(browser, "n1") == ["stop", "pause", "reconnect"]
    assert "you cut it off" in text_of(browser, "#n1")
    assert "heartbeat" not in text_of(browser, "#n1 dl")
    assert text_of(browser, "#rate-now").endswith("at most 0 in this curve")
    assert browser.execute_script("return document.body.scrollWidth") <= width

    press(browser, "n2", "pause", then="resume")
    began = time.monotonic()
    cluster.stop()
    assert time.monotonic() - began < STOP_S, "a paused node has to be killed"


def test_a_cluster_that_cannot_be_reached_does_not_look_healthy(browser, cluster):
    page = LocalPage(cluster.http, cluster.actions)
    for url, end in (page.url, page.close), (f"http://127.0.0.1:{cluster.http[1]}/", cluster.stop):
        browser.get(url)
        wait_until(browser, lambda: leader_in(browser))
        end()
        wait_for(browser, "#summary", "cannot be reached")
        assert "All figures are from" in text_of(browser, "#summary")
        assert float(browser.find_element(By.TAG_NAME, "main").value_of_css_property("opacity")) < 1
        assert buttons_of(browser, "n1") == []
