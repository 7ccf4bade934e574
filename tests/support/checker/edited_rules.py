"""Run ``--variant`` as a user would: in a copy of the tree with edited rules."""

import json
import shutil
import subprocess
import sys

from tests.mutants import NOT_COPIED, ROOT, apply

SEARCHES_ONLY = """
from model_check.cli.raft import variant
whole_climb = variant.Climb
variant.Climb = lambda **given: whole_climb(**{**given, "lines": None, "prove": None})
"""
"""A prelude for a part of the ladder, which cannot run every line."""


def copy_with(folder, patches):
    """Make a tree with an edited ``spec``. A patch without old text appends to its file."""
    shutil.copytree(ROOT / "spec", folder / "spec", ignore=NOT_COPIED)
    (folder / "model_check").symlink_to(ROOT / "model_check")
    apply([patch for patch in patches if patch.old], folder)
    for patch in patches:
        if not patch.old:
            with (folder / patch.file).open("a", encoding="utf-8") as file:
                file.write(patch.new)


def run_variant(folder, patches, prelude=""):
    """Run ``prelude`` and then the command; return the finished process and the JSON."""
    copy_with(folder, patches)
    program = f"{prelude}\nfrom model_check.__main__ import run\nrun()"
    command = [sys.executable, "-c", program, "--variant", "--workers", "1"]
    command += ["--json", "out.json"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert done.returncode not in (1, 2, 70), done.stderr
    return done, json.loads((folder / "out.json").read_text(encoding="utf-8"))
