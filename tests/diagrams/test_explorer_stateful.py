"""Press whatever the explorer shows, at any pace. At rest, its page, URL and file must agree.

``EXAMPLES=300`` runs more examples.
"""

import os
import re
from itertools import cycle
from time import sleep

from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    precondition,
    rule,
    run_state_machine_as_test,
)
from selenium.webdriver.common.by import By

from tests.diagrams.browsing import IN_A_BROWSER, saved_file, serving, text_of, wait_until
from tests.diagrams.test_explorer_server import PAYMENT, opened

pytestmark = IN_A_BROWSER

STEPS = 15
STARTS = {
    "": (),
    "?scenario=election#step=3": (),
    "?scenario=joint-consensus#step=9": (),
    "?setup=--servers+2+--terms+9+--log-length+9&path=": (),
    "?path=": ("--model", PAYMENT),
}
"""Each link, with the flags of the explorer that opens it."""
CONTROLS = st.sampled_from(
    [
        *3 * [".messages button"],
        *2 * [".actions button"],
        *(".crash, .down button", "#links button", "#rest button", ".card summary"),
        *("#first, #back, #next, #last", "#back", "#play", ".run .step"),
    ]
)
NUMBERS = st.integers(0, 11)
PAUSES_S = st.sampled_from([0, 0, 0.01, 0.06, 0.2])
PREPARE = f"""
    Run.speed = 20;
    let random = 0;
    Math.random = () => (random = (random + 0.618) % 1);
    // So that going back never leaves the page.
    for (let step = 0; step < {STEPS}; step++) history.pushState(null, "", location.href);
"""
PRESS = """
    const [selector, number, times] = arguments;
    const found = document.querySelectorAll(selector);
    const control = found[number % found.length];
    for (let detail = 1; detail <= times; detail++)
      control?.dispatchEvent(new MouseEvent("click", { bubbles: true, detail }));
"""
CONTENTS = """
    const parts = "#at, #verdict, #processes, #rest, [aria-pressed=true], #layers, #properties";
    return [...document.querySelectorAll(parts)].map((part) => part.textContent);
"""


class Uneven:
    """An explorer that answers at once or late, so that actions overlap in many ways."""

    def __init__(self):
        self._delays_s = cycle([0, 0.08, 0, 0.02, 0.15])

    def use(self, explorer):
        self._explorer, self.scenarios = explorer, explorer.scenarios

    def answer(self, query):
        sleep(next(self._delays_s))
        return self._explorer.answer(query)


def steps_past_faults(saved):
    """Return the steps of a saved run that a crash or a cut link should have prevented."""
    switches = re.findall(r"(\d+)x([\d-]+)", "".join(re.findall("^faults: .*", saved, re.M)))
    steps = re.findall(r'^(?:([SP]\d) -> )?([SP]\d): "', saved, re.M)
    for before, names in enumerate(steps):
        places = [int(name[-1]) - name.startswith("S") for name in names if name]
        for fault in str(places[-1]), "-".join(map(str, sorted(places))):
            if sum(int(after) <= before and each == fault for after, each in switches) % 2:
                yield before + 1


def test_the_page_equals_its_link_and_its_file(browser, tmp_path):
    explorer, explorers = Uneven(), {flags: opened(*flags) for flags in set(STARTS.values())}

    def contents_at(url):
        """Open a page in a new tab, in place of the present one."""
        former = browser.current_window_handle
        browser.switch_to.new_window("tab")
        new = browser.current_window_handle
        browser.switch_to.window(former)
        browser.close()
        browser.switch_to.window(new)
        browser.get(url)
        wait_until(browser, lambda: text_of(browser, "#at") or text_of(browser, "#error"))
        return browser.execute_script(CONTENTS)

    class User(RuleBasedStateMachine):
        flags, has_pressed = None, False

        @initialize(link=st.sampled_from(sorted(STARTS)))
        def open(self, link):
            explorer.use(explorers[STARTS[link]])
            contents_at(address + link)
            browser.execute_script(PREPARE)
            self.flags = STARTS[link]

        @rule(controls=CONTROLS, number=NUMBERS, times=st.integers(1, 2), pause_s=PAUSES_S)
        def press(self, controls, number, times, pause_s):
            browser.execute_script(PRESS, controls, number, times)
            self.has_pressed = True
            sleep(pause_s)

        @precondition(lambda self: self.has_pressed)
        @rule(entries=st.sampled_from([-1, -1, 1]), pause_s=PAUSES_S)
        def go_through_the_history(self, entries, pause_s):
            browser.execute_script("history.go(arguments[0])", entries)
            sleep(pause_s)

        def teardown(self):
            if self.flags is None:
                return
            sleep(0.1)  # until the browser has notified the page of its history
            browser.execute_script("Run.play(false)")
            wait_until(browser, lambda: not browser.find_elements(By.CLASS_NAME, "letter"))
            assert text_of(browser, "#error") == ""
            shown, url = browser.execute_script(CONTENTS), browser.current_url
            saved = saved_file(browser)
            assert [*steps_past_faults(saved)] == [], saved
            assert contents_at(url) == shown, url
            (tmp_path / "run.txt").write_text(saved, encoding="utf-8")
            explorer.use(opened(tmp_path / "run.txt", *self.flags))
            assert contents_at(address) == shown, saved

    briefly = settings(
        max_examples=int(os.environ.get("EXAMPLES", "12")),
        stateful_step_count=STEPS,
        derandomize=True,
        deadline=None,
        phases=[Phase.generate],  # a race does not fail each time, so it cannot be shrunk
        suppress_health_check=list(HealthCheck),
    )
    with serving(explorer) as address:
        run_state_machine_as_test(User, settings=briefly)
