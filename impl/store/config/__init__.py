"""The configuration of a server.

``settings`` extends the settings of a member, and ``sources`` collects them from flags, environment
and file. ``spelling`` names them in messages. ``memory_budget`` divides the memory among the
limits, and ``mistakes`` warns of values that are probably not meant. ``text_files`` reads the
configuration and the password, and ``dev_certificates`` generates certificates for development.
"""
