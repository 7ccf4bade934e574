"""Tests of ``impl.store.scripting``."""
