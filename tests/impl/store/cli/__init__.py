"""Tests of ``impl.store.cli``."""
