"""Run the checker in a process of its own, and time it with its startup."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any


def run_checker(arguments: str, workers: int) -> dict[str, Any]:
    """Run the checker; return its JSON result with the wall and CPU time of all its processes."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "out.json"
        command = [sys.executable, "-m", "model_check", *arguments.split(), "--quiet"]
        command += ["--workers", str(workers), "--json", str(path)]
        began = time.monotonic()
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode:
            raise subprocess.CalledProcessError(process.returncode, command)
        found: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
        cpu_seconds = usage.ru_utime + usage.ru_stime
        return {**found, "wall_seconds": time.monotonic() - began, "cpu_seconds": cpu_seconds}
