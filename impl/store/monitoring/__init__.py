"""What operators see of a server.

``metrics`` is the HTTP port, ``readiness`` answers its ``/readyz``, and ``logging_setup`` formats
the log.
"""
