"""Tests of replicated objects and their locks."""
