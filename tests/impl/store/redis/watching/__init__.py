"""Tests of ``impl.store.redis.watching``."""
