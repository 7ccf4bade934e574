"""Tests of ``impl.testing``."""
