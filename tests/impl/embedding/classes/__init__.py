"""Tests of the checks of a class, and of its changes."""
