"""Helpers that several tests share.

``checker``, ``library``, ``proof`` and ``spec`` serve the tests of those parts. ``doc_runner`` runs
the commands of a page. The other files start, drive and inspect nodes of the store.
"""
