"""Reductions hide nothing, even if a model's hints are wrong."""
