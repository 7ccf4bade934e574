"""The command line: ``python -m model_check``. Nothing else imports this package.

* ``command_line`` dispatches to a command, and ``common_flags`` has the flags that they share.
* ``check`` explores a model exhaustively, with the flags of ``check_flags``. ``explore``,
  ``simulate`` and ``replay`` are the commands of these names; ``explore_user_model`` is the
  part of the first that concerns ``--model`` and ``--node``.
* ``select_model`` builds the model that the flags select. Its ``selection`` is the one hook
  through which a command learns what is particular to Raft.
* ``report`` formats a result, ``result_files`` writes it, and ``counterexample_test`` turns a
  counterexample into a test. ``property_list`` lists the properties.

The folders:

* ``loading``  loads a user's model
* ``raft``     the commands and reports that exist only for Raft
* ``prove``    the command of that name
"""
