"""Raft as a model, with its mutants and variants."""
