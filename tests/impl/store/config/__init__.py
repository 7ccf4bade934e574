"""Tests of ``impl.store.config``."""
