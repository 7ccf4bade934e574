"""Distances and fair strongly connected components of a graph, in C."""

from pathlib import Path

from model_check.core.kernel.compiler import load

ffi, lib = load(Path(__file__).parent)
