"""Scenarios and stateful tests of whole servers and replicas, on ``impl.testing``."""
