"""The command line: ``python -m model_check``. Nothing else imports this package.

``command_line`` dispatches to a command. ``check`` explores a model exhaustively. ``explore``,
``simulate``, ``replay`` and ``prove`` (with ``prove_code`` and ``evaluate_lemmas``) are the
commands of these names, and ``mutants`` prints the table of mutants. ``select_model`` builds the
model that the flags select, and ``load_model`` loads a user's model; ``model_parameters`` parses
``--set``, ``model_imports`` imports the model's files, and ``import_path`` keeps them from
shadowing the standard library. ``common_flags`` has the shared flags, ``report`` formats results,
and ``counterexample_test`` turns a counterexample into a test. ``lost_disk`` explores all scenarios
of ``--with lost-disk``. ``tier_report`` ranks the properties of Raft.

``prove_timing`` and ``prove_sessions`` are the proofs beyond safety, and ``theorem_report`` formats
their results.

``check_flags`` has the flags of ``check``, and ``result_files`` writes its files.
``advice`` says what to run next. ``variant`` and ``variant_report`` are ``--variant``.
``check_trace`` checks a run of another implementation of Raft.
"""
