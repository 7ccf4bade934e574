"""Two ways in which clients learn of changes.

``change_stream`` serves the changes under a prefix, and ``xread_execution`` holds the XREADs that
wait for one. ``tracker`` invalidates the client-side caches in the ``tracking_table``, by the
options in ``tracking``.
"""
