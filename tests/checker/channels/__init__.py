"""Channels with guarantees, shared memory, and properties of messages."""
