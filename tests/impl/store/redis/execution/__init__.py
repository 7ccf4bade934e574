"""Tests of ``impl.store.redis.execution``."""
