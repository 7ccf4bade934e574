"""The searches that answer one call of ``check``. Each search is an *attempt*.

``request`` is what the caller has asked for, and ``verdict`` how an attempt has ended. ``reduced``
and ``unreduced`` each run one attempt. ``retries`` decides whether another must follow, and
``counterexamples`` keeps the best one that any of them has found, after its ``confirmation`` in a
``restriction`` of the model.
"""
