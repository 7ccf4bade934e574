"""Ask git how ``spec`` differs from the last commit. Without git, no edit is known."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import spec

FEATURE_OF_MODULE = {
    "check_quorum": "pre-vote",
    "clients": "sessions",
    "disk": "parallel-write",
    "leases": "leases",
    "membership": "membership",
    "parallel_writes": "parallel-write",
    "pre_vote": "pre-vote",
    "reads": "reads",
    "reconfiguration": "membership",
    "sessions": "sessions",
    "snapshot": "snapshot",
    "transfer": "transfer",
}
"""For the module of each extension, the value of ``--with`` that runs it."""


def changed_rules() -> str:
    """Name the edited functions and classes in a phrase; return an empty one if none is known."""
    names = re.findall(r"^@@ .* @@ (?:def|class) (\w+)", _diff("--unified=0"), re.MULTILINE)
    return f"uncommitted changes in {', '.join(dict.fromkeys(names))}" if names else ""


def changed_features() -> set[str]:
    """Return the extensions whose modules are edited."""
    files = {Path(path).name for path in _diff("--name-only").split()}
    return {feature for name, feature in FEATURE_OF_MODULE.items() if f"{name}.py" in files}


def _diff(form: str) -> str:
    command = ["git", "diff", form, "--relative", "--no-color", "HEAD", "--", "."]
    try:
        found = subprocess.run(
            command, cwd=Path(spec.__file__).parent, capture_output=True, timeout=5
        )
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return found.stdout.decode(errors="replace")
