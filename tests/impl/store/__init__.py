"""Tests of ``impl.store``."""
