"""``python -m model_check prove``.

``command`` chooses a prover by its ``flags``. Each prover ends with a ``report``.

* ``protocol``              the inductive invariant of the abstract protocol
* ``code``                  ``--code``: ``spec`` refines that protocol
* ``timing``, ``sessions``  the ``theorems`` beyond safety

``evaluate_lemmas`` is ``--states``, which tests the lemmas and proves nothing.
"""
