"""Tests of ``impl.consensus.node.snapshots``."""
