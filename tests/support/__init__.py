"""Helpers that several tests share: clusters, processes, reference models and oracles."""
