"""Tests of ``impl.store.data``."""
