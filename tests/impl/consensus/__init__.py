"""Tests of ``impl.consensus``."""
