"""Applications of ``checked_raft``: ``web_service``, ``scheduler`` and ``test_inventory``."""
