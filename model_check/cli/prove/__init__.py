"""``python -m model_check prove``.

``command`` has the flags, and the proof of the abstract protocol. ``code``, ``timing`` and
``sessions`` are the flags of these names, and ``evaluate_lemmas`` is ``--states``.
``theorem_report`` formats the results of ``--timing`` and ``--sessions``.
"""
