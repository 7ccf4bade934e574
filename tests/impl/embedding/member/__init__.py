"""Tests of an embedded member, and of ``Replica``."""
