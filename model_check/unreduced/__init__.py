"""The search of every state, for models that use ``channels`` and for ``--reduction none``.

``search`` runs the loop of the core on ``graph``, which holds the states and, for liveness, the
edges; ``thread_graph`` is the graph of threads. ``edge_labels`` labels the edges. The inner loop is
the ``kernel``, in C.
"""
