"""Features beyond the core: FIFO, reliable and bounded channels, threads, deadlock, refinement.

``network`` defines what a channel does to its messages. ``shared_memory`` is the interface for
threads, ``deadlock`` detects runs that end early, and ``refinement`` compares a model with a
simpler one. The reductions do not hold for any of these; ``reduction_eligibility`` decides whether
a model uses one.
"""
