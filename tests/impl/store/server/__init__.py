"""Tests of ``impl.store.server``."""
