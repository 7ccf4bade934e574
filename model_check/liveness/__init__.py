"""Goals, which must stay possible, and liveness properties, which must happen in every fair run.

``goal_progress`` evaluates a goal's ``asked`` and ``reached``. ``goals`` checks goals after a
search with reductions. After one without reductions, ``check_unreduced`` checks them on its graph:
possibility in ``goals_unreduced``, liveness in ``eventually``. For liveness, ``fairness_labels``
says what happens on each edge, ``fairness`` turns the assumptions into conditions on these labels,
and ``fair_cycles`` finds the runs that meet them. ``kernel`` has the graph algorithms.
``goal_starts`` lists the tuples from which ``goals`` searches.
``goal_symmetry`` verifies that a goal is the same under every renaming of the processes.
"""
