"""The inner loop of the search without reductions, in C. Read ``kernel.h`` first."""

from pathlib import Path

from model_check.core.kernel.compiler import load

ffi, lib = load(Path(__file__).parent)
