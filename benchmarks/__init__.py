"""Benchmarks of the checker and the store, and comparisons with other tools; see README.md."""
