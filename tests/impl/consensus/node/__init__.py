"""Tests of ``impl.consensus.node``."""
