"""Tests of the proof that the functions of ``spec`` refine the abstract protocol."""
