"""The health checks of a member, and its status.

``monitor`` keeps the one list of a node's health conditions, which it collects from ``checks`` and
``identity_checks``; ``monitored`` is what they read. ``status_report`` collects the ``status``.
"""
