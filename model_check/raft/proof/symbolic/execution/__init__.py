"""The symbolic executor, and the values on which it runs Python functions.

Reading order:

1. ``executor``: branches and path conditions; ``feasibility`` has its queries
2. ``values``: symbolic numbers, servers, configurations and sets
3. ``sequences``: symbolic sequences, and per-server tables
4. ``records``: records with lazy fields
5. ``merging``: one decision for all paths of a function
6. ``builtin``: the built-in functions of the code that checks a step
"""
