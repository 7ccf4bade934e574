"""Tests of the key-value server and its command line."""
