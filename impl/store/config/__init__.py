"""The configuration of a server.

``mistakes`` warns of settings that are probably not meant, and ``dev_certificates`` generates
certificates for development.
"""
