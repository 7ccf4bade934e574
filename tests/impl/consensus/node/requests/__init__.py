"""Tests of ``impl.consensus.node.requests``."""
