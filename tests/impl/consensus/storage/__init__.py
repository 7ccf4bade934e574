"""Tests of ``impl.consensus.storage``."""
