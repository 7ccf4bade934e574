"""Limits, and what a result says."""
