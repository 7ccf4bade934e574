"""Restoring a search, and keeping its antichains elsewhere, in C."""

from pathlib import Path

from model_check.core.kernel.compiler import load

_, lib = load(Path(__file__).parent)
