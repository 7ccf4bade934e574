"""Snapshots (§7).

``compaction`` takes them and serves them to peers. ``snapshot_receiver`` receives those of others.
"""
