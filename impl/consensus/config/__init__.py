"""Configuration.

``settings`` merges flags, environment and file. ``address`` parses ``host:port``. ``tls`` loads
certificates. ``files`` reads the files that settings name. ``memory_budget`` divides the memory
among the limits.
"""
