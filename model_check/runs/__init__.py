"""Single runs of the model itself. Every counterexample is one of them.

``step_evaluation`` defines a step and a violation, and ``stepper`` takes a run step by step.
``trace_reconstruction`` follows a path of the search with reductions, and ``shrinking`` replays and
shortens a run. ``simulation`` takes random walks.

``json_log`` validates the JSON log of a user's program against a model of it; ``json_values``
compares the values in such a log with those of the model.
"""
