"""Tests of ``impl.consensus.backup``."""
