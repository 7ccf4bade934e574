"""Observability: health checks, status, metrics and logging.

``monitor`` keeps the one list of a node's health conditions, which it collects from ``checks`` and
``identity_checks``; ``monitored`` is what they read.
``readiness`` answers ``/readyz`` from that list. ``status`` is the document of RAFT STATUS,
``metrics`` the HTTP endpoint, and ``logging_setup`` the format of the log.
"""
