"""Sphinx settings of the manual, for ``make docs``.

The source directory is the root of the repository, so that links are the same as in plain Markdown.
"""

import sys
import tomllib
from pathlib import Path

from pygments.lexers import TextLexer
from sphinx.highlighting import lexers

HERE = Path(__file__).parent
ROOT = HERE.parent.parent
sys.path[:0] = str(HERE), str(ROOT)
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]

project = PROJECT["name"]
release = PROJECT["version"]
extensions = [
    "myst_parser",
    "sphinx.ext.autodoc",
    "api_reference",
    "navigation",
    "offline",
    "source_pages",
]
root_doc = "README"
include_patterns = ["*.md", "docs/**"]
exclude_patterns = [".*", "build"]

myst_heading_anchors = 6
smartquotes = False  # it would turn the -- of a flag into a dash
lexers["haproxy"] = TextLexer()

autodoc_default_options = {
    "members": True,
    "undoc-members": True,
    "show-inheritance": True,
    # Show inherited members, except those of these classes.
    "inherited-members": "object, BaseException, OSError, dict, tuple, RuleBasedStateMachine",
}
autodoc_member_order = "bysource"
autodoc_preserve_defaults = True
add_module_names = False
maximum_signature_line_length = 88
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = f"{project} {release}"
html_static_path = ["static"]
html_css_files = ["manual.css"]
html_extra_path = ["root"]
html_copy_source = False
html_show_copyright = False
