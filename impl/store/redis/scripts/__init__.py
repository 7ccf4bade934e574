"""Lua scripts, as the node sees them. ``impl.store.scripting`` is the process that interprets them.

``eval_commands`` decides where an EVAL runs. Most go to the leader in ``prepared_batches``, where
``entry_preparation`` replaces them by their effects; those that only read are ``local_runs``. At
any node, a ``runner`` exchanges ``messages`` with the interpreter, and ``calls`` executes the
commands that a script calls.
"""
