"""Tests of ``impl.consensus.health``."""
