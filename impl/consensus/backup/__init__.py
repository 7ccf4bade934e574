"""Backup and restore.

``saved_snapshots`` is the file format. ``snapshot_download`` serves a snapshot to a client, and
``restore`` creates a data directory from one.
"""
