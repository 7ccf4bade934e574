"""Tests of the library that programs import as ``checked_raft``."""
