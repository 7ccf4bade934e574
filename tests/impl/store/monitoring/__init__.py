"""Tests of ``impl.store.monitoring``."""
