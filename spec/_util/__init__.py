"""Helpers that make the rules faster, and are not about Raft.

1. ``persistent_sequence``: a long sequence that is cheap to append to
2. ``fast_replace``: a faster ``dataclasses.replace``
"""
