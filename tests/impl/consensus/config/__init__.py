"""Tests of ``impl.consensus.config``."""
