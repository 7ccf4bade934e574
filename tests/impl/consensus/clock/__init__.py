"""Tests of ``impl.consensus.clock``."""
