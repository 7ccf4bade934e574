"""The sockets of clients.

``listener`` accepts them, ``connection`` is one client on TCP, and ``tls_layer`` encrypts it.
``client_memory_limit`` bounds the memory that all connections hold together.
"""
