"""The checks that the proof misses no part of the rules.

Reading order:

1. ``sources``: the source of the rules, and the definitions that each step may use
2. ``module_syntax``: what a module of the rules may have outside the bodies of its functions
3. ``gaps``: the parts of edited rules that the proof would miss, which leave it open
4. ``covered_events``: which events are covered, and which functions they use
5. ``definitions``: all definitions of ``spec``, with their digests
6. ``reviewed``: the edits of ``spec`` that the proof does not read
7. ``replaced``: the edits of code that a proof replaces by an assumption
"""
