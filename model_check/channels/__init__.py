"""What a model may ask for beyond the core: FIFO, reliable and bounded channels, and more.

``network`` defines what a channel does to its messages. ``shared_memory`` is the interface for
threads, ``deadlock`` says where a run may end, and ``refinement`` compares a model with a simpler
one. The reductions do not hold for any of these; ``requirements`` decides whether a model uses one.
"""
