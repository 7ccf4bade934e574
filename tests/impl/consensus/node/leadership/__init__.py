"""Tests of ``impl.consensus.node.leadership``."""
