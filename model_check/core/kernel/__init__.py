"""The inner loop of the search, in C. Read ``kernel.h`` first; ``compiler`` compiles it."""

from pathlib import Path

from model_check.core.kernel.compiler import load

ffi, lib = load(Path(__file__).parent)
