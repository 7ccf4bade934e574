"""Configuration. This package imports nothing else from ``impl``.

``settings`` merges flags, environment and file. ``address`` parses ``host:port``. ``tls`` loads
certificates, and ``dev_certificates`` generates some for development. ``files`` reads the files
that settings name. ``mistakes`` warns. ``memory_budget`` divides the memory among the limits.
"""
