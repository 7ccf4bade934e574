"""Tests of the unbounded proof."""
