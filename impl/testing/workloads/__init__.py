"""Clients whose guarantees go beyond linearizability."""
