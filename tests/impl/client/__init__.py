"""Tests of ``impl.client``."""
