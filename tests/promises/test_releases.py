"""A format or a pinned interface changes only together with the version number."""

from __future__ import annotations

from dataclasses import make_dataclass

from tests.promises.releases import VERSION, current, layout, recorded
from tests.support.processes import ROOT


def test_the_version_stands_for_these_formats_and_interfaces():
    assert current() == recorded().get(VERSION), "see Releases in CONTRIBUTING.md"


def test_the_version_is_the_highest_so_far():
    assert max(recorded(), key=lambda version: [*map(int, version.split("."))]) == VERSION


def test_the_manual_lists_the_formats_of_every_version():
    page = (ROOT / "docs/upgrading.md").read_text("utf-8")
    for version, formats in recorded().items():
        minor = version.rpartition(".")[0]
        row = f"| {minor} | {formats['wire']} | {formats['directory']} |"
        assert row in page


def test_a_change_deep_within_a_format_is_noticed():
    def message(*fields):
        entry = make_dataclass("Entry", fields)
        return layout(make_dataclass("Message", [("entries", tuple[entry | None, ...])]))

    assert message(("term", int)) == message(("term", int))
    assert message(("term", int)) != message(("term", str))
    assert message(("term", int)) != message(("term", int), ("nonce", int))
