"""What operators see of a node.

``checks`` finds the problems of a member, and ``readiness`` decides whether it should get clients.
``status`` is the document of RAFT STATUS, ``metrics`` the HTTP endpoint, and ``logging_setup`` the
format of the log.
"""
