"""The command tables.

``data`` has the commands on keys, and ``server`` all others. ``syntax`` parses the notation of both
tables, and ``command_info`` implements COMMAND.
"""
