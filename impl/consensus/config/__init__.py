"""Configuration. This package imports nothing else from ``impl``.

``settings`` merges flags, environment and file. ``address`` parses ``host:port``. ``tls`` loads
certificates, and ``dev_certificates`` generates some for development. ``mistakes`` warns.
``memory_budget`` derives the default limits from the container's limit.
"""
