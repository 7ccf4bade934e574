"""The two ways in which black-box tests run the checker besides ``check()``."""

from model_check import Reductions
from model_check.cli.command_line import main
from model_check.search.walks import simulate

__all__ = ["UNREDUCED", "main", "simulate"]

UNREDUCED = Reductions(saturation=False, obsolete=False, symmetry=False, domination=False)
