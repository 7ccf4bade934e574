"""The command line: ``python -m model_check``. Nothing else imports this package.

``command_line`` chooses the command. ``check`` explores a model to the end. ``explore``,
``simulate``, ``replay`` and ``prove`` (with ``prove_code`` and ``prove_states``) are the commands
of these names, and ``mutants`` prints the table of known bugs. ``subject`` makes the model that the
flags name, and ``own_model`` that of a user; ``settings`` parses ``--set``, ``modules`` reads its
files, and ``imports`` keeps Python's own apart from them. ``options`` has flags that commands
share, ``report`` writes results, and ``rerun`` makes a test of a counterexample. ``scenarios``
explores all those of ``--with lost-disk``. ``tier_report`` ranks the properties of Raft.
"""
