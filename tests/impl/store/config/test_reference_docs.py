"""docs/store/reference.md is generated from the settings, problem kinds and metrics.

Rewrite it by ``pytest tests/impl/store/config/test_reference_docs.py --rewrite-figures``.
"""

import re
from collections.abc import Iterable
from dataclasses import MISSING, fields, replace

import pytest
from prometheus_client.core import Metric

from impl.store.config.settings import StoreSettings
from impl.store.config.sources import show
from impl.store.monitoring.conditions import STORE_KINDS
from impl.store.monitoring.metrics import Metrics
from tests.impl.store.monitoring.test_metrics import FULL, STATUS
from tests.support.doc_runner import ROOT, check_generated

SETTINGS = """\
`data-dir` is `--data-dir` as a flag, `RAFT_DATA_DIR` in the environment, and `data-dir` in the TOML
file (UTF-8) that `--config` or `RAFT_CONFIG` names. Flags override the environment, which overrides
the file. `raftctl config check` prints every value and its source. A node with an invalid setting
exits with code 2.

Quotes and spaces around a value are stripped, and `~` is the home directory. A new path with shell
syntax, such as `$HOME`, is rejected. So is an unknown `RAFT_...` variable, except those that
Kubernetes sets for a Service."""
PROBLEMS = """\
A node's problems determine `/readyz`, client errors and Sentinel's flags. `raftctl status` shows
each with its cause and remedy; [operations.md](operations.md) has the procedures."""
METRICS = """\
With `listen-http`, Prometheus can scrape `/metrics`. On Linux it also has the standard `process_*`
metrics."""
ALERTS = (
    ('up{job="raft"} == 0', "1m", "The node does not answer, so its other alerts cannot fire."),
    ("raft_ready == 0", "30s", "The node cannot serve; `raft_problem` says why."),
    ("raft_problem == 1", "5m", "A problem lasts. Every election raises `no-leader` briefly."),
    ("raft_peer_connected == 0", "1m", "A member is down, which is no problem of this node."),
    ("increase(raft_leader_changes_total[10m]) > 3", "0s", "Check disks, network and timers."),
    ("raft_peer_lag_entries > 10000", "5m", "A follower does not catch up."),
)
"""Suggested alerting rules: the expression, how long it must hold, and what it means."""


def table(*rows: Iterable[str]) -> str:
    """Format a Markdown table whose first row is the heading."""
    heading, *body = (f"| {' | '.join(row)} |" for row in rows)
    return "\n".join([heading, "|---" * (heading.count("|") - 1) + "|", *body])


def default_of(value: object) -> str:
    """Format a default as it would be written in the settings."""
    if value is MISSING:
        return "required"
    if isinstance(value, int) and value and value % (1 << 20) == 0:
        return f"`{value >> 20}M`"
    return "" if value in (None, ()) else f"`{show(value)}`"


def families() -> dict[str, Metric]:
    """Return the metrics by their exposed names, from a node that has a sample of each."""
    peers = tuple(replace(peer, round_trip_s=0.1) for peer in STATUS.peers)
    status = replace(STATUS, peers=peers, problems=(FULL,), clock_ahead_s=0, certificates={"c": 1})
    metrics = Metrics()
    metrics.observe(lambda: status, {"read": 1}, {"OOM": 1})
    metrics.count_refused("too long")
    return {
        family.name + "_total" * (family.type == "counter"): family
        for family in metrics.registry.collect()
        if not family.name.startswith("process_")
    }


def test_every_reported_kind_of_problem_is_described() -> None:
    source = "\n".join(path.read_text("utf-8") for path in (ROOT / "impl").rglob("*.py"))
    reported = set(re.findall(r'Problem\(\s*kind="([a-z-]+)"', source))
    assert reported - {"away"} == STORE_KINDS.keys(), "only the log reports a peer that is away"


def test_alerts_use_existing_metrics() -> None:
    used = {name for rule, *_ in ALERTS for name in re.findall(r"raft_\w+", rule)}
    assert used <= families().keys()


def test_the_reference_page_is_up_to_date(pytestconfig: pytest.Config) -> None:
    settings = (
        (f"`{f.name.replace('_', '-')}`", default_of(f.default), f.metadata["help"])
        for f in fields(StoreSettings)
    )
    problems = ((f"`{name}`", kind.meaning, kind.ready) for name, kind in STORE_KINDS.items())
    metrics = (
        (f"`{name}`", m.type, ", ".join(m.samples[0].labels.keys() - {"le"}), m.documentation)
        for name, m in sorted(families().items())
    )
    alerts = ((f"`{rule}`", duration, meaning) for rule, duration, meaning in ALERTS)
    parts = [
        *("## Settings", SETTINGS, table(("Setting", "Default", "Meaning"), *settings)),
        *("## Problems", PROBLEMS, table(("Kind", "Meaning", "Ready?"), *problems)),
        *("## Metrics", METRICS, table(("Metric", "Type", "Label", "Meaning"), *metrics)),
        *("## Alerts", "These Prometheus rules are a starting point."),
        table(("Expression", "For", "Meaning"), *alerts),
    ]
    check_generated(ROOT / "docs/store/reference.md", "\n\n".join(parts), pytestconfig)
