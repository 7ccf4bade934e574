"""Print what the checker, the stateful tests and the server need, except Z3.

The Makefile installs Z3 apart, since compiling it takes long where it has no wheel.
"""

import tomllib
from pathlib import Path

project = tomllib.loads(Path("pyproject.toml").read_text(encoding="utf-8"))["project"]
for requirement in project["dependencies"] + project["optional-dependencies"]["testing"]:
    if not requirement.startswith("z3"):
        print(requirement)
