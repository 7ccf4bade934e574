"""Applications of ``checked_raft``.

They are ``web_service``, ``asgi_workers``, ``scheduler`` and ``test_inventory``.
"""
