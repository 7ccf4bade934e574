"""Tests of ``impl.store.redis``."""
