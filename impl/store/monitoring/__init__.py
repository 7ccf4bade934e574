"""What operators see of a server.

``status`` and ``conditions`` extend the status and the health conditions of a member. ``metrics``
is the HTTP port, ``readiness`` answers its ``/readyz``, and ``logging_setup`` formats the log.
"""
