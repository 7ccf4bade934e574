"""Ask git how ``spec`` differs from the last commit, for the title of a plain run.

No search and no verdict depends on the answer. Without git, no edit is known.
"""

import re
import subprocess
from pathlib import Path

import spec


def changed_rules() -> str:
    """Name the edited functions and classes in a phrase; return an empty one if none is known."""
    command = ["git", "diff", "--unified=0", "--relative", "--no-color", "HEAD", "--", "."]
    try:
        found = subprocess.run(
            command, cwd=Path(spec.__file__).parent, capture_output=True, timeout=5
        )
    except OSError, subprocess.TimeoutExpired:
        return ""
    diff = found.stdout.decode(errors="replace")
    names = re.findall(r"^@@ .* @@ (?:def|class) (\w+)", diff, re.MULTILINE)
    return f"uncommitted changes in {', '.join(dict.fromkeys(names))}" if names else ""
