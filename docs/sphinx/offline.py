"""A Sphinx extension that fails the build if the site would load anything from another host.

The manual must be readable from a file, without a network. Links that a reader follows are fine.
"""

import re

from sphinx.application import Sphinx
from sphinx.util.logging import getLogger

log = getLogger(__name__)

REMOTE = r"""["']?((?:https?:)?//[^\s"'>)]+)"""
# The text of a page has its "<" escaped, so only real tags match.
IN_A_TAG = r"<(?!a\s)\w[^<>]*\s(?:src|srcset|href|xlink:href|data|poster)="
IN_A_SCRIPT_TAG = r"""<script[^>]*>[^<]*?(?=["'])"""
IN_A_STYLE = r"(?:url\(|@import\s+)"
LOADS = {
    ".html": (IN_A_TAG, IN_A_SCRIPT_TAG),
    ".svg": (IN_A_TAG, IN_A_STYLE),
    ".css": (IN_A_STYLE,),
    ".js": (r"(?:\bimport\(|\bfetch\(|\bfrom\s+(?=[\"']))",),
}
"""For each kind of file, what precedes an address that the browser loads by itself."""


def report_remote_loads(app: Sphinx, _error: Exception | None) -> None:
    """Warn of each address on another host that a file of the site loads."""
    for path in sorted(app.outdir.rglob("*")):
        for before in LOADS.get(path.suffix, ()) if path.is_file() else ():
            for address in re.findall(before + REMOTE, path.read_text(encoding="utf-8")):
                log.warning("%s loads %s: put that file into the site", path, address)


def setup(app: Sphinx) -> None:
    """Register the extension."""
    app.connect("build-finished", report_remote_loads)
