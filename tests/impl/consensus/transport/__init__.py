"""Tests of ``impl.consensus.transport``."""
