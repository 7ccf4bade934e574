"""Tests of ``impl.consensus.membership``."""
