"""FIFO, reliable and bounded channels, shared memory, deadlock and refinement.

The reductions do not hold for these; ``requirements`` decides whether a model uses any of them.
``network`` defines what a channel does to its messages. ``shared_memory`` is the interface for
threads, ``deadlock`` says where a run may end, and ``refinement`` compares a model with a simpler
one.

``stepper`` takes one run step by step, and ``shrinking`` replays and shortens one. ``unreduced``
explores every state: ``graph`` holds them, or ``interleaving`` for threads, and ``causes``
labels the edges. It runs the loop of the core, with an inner loop of its own: ``kernel``, in C.
"""
