"""The counts of a search have one source, and writing a table loses nothing of its page."""

from __future__ import annotations

import re

import pytest

from benchmarks.common import ROOT, replace_between

TABLE = re.compile(r"(?m)^(\|.*\|)\n((?:\|.*\|\n)+)")
"""The heading of a table, and its rows."""


def has_counts_of_raft(page: str) -> bool:
    """Return whether a table gives the states or transitions for some bounds of Raft."""
    return any(
        re.search(r"\| (states|transitions) \|", heading) and "| `--servers " in rows
        for heading, rows in TABLE.findall(page)
    )


def test_only_the_generated_table_has_the_counts_of_searches() -> None:
    pages = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]
    found = [page for page in pages if has_counts_of_raft(page.read_text(encoding="utf-8"))]
    assert found == [ROOT / "docs/results/features.md"]


def test_a_table_replaces_only_what_is_between_its_markers(tmp_path) -> None:
    page = tmp_path / "page.md"
    page.write_text("before <a>\nold\n</a> after")
    replace_between("<a>", "</a>", "new", page)
    assert page.read_text() == "before <a>\nnew\n</a> after"
    with pytest.raises(LookupError, match="</b>"):
        replace_between("<a>", "</b>", "newer", page)
    assert page.read_text() == "before <a>\nnew\n</a> after"
