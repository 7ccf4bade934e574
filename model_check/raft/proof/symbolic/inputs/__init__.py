"""The inputs of a symbolic step: an arbitrary server, and an arbitrary event.

Reading order:

1. ``schema``: symbolic records, derived from the types of ``spec``
2. ``pending_reads``: the reads that wait at a leader
3. ``server``: a symbolic server, constrained only by the invariant
4. ``events``: symbolic events, and messages constrained by what their sender proved
"""
