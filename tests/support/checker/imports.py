"""Imports and constants for black-box tests of the checker, beyond its public API."""

from pathlib import Path

from model_check import Reductions
from model_check.cli.command_line import main
from model_check.runs.simulation import simulate

__all__ = ["MODELS", "UNREDUCED", "main", "simulate"]

MODELS = Path(__file__).parents[2] / "checker" / "models"
"""Model files for the command line."""
UNREDUCED = Reductions(saturation=False, obsolete=False, symmetry=False, domination=False)
