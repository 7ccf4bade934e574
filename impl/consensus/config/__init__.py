"""The configuration of a member.

``settings`` declares and checks the settings, whose text ``values`` and ``address`` parse. ``tls``
loads certificates, and ``files`` reads the files that settings name.
"""
