"""How the CPU time of each command grows with its input.

``checker``, ``library`` and ``store`` have the cases, and ``cases`` is how they are declared and
timed. ``models`` has what the checker is given.
"""
