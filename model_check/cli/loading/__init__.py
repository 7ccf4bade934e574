"""Load the model that ``--model`` and ``--set`` describe.

``load_model`` finds and instantiates it, and ``model_parameters`` parses ``--set``.
``model_imports`` imports the model's files, and ``import_path`` keeps them from shadowing the
standard library. ``import_errors`` explains why the checker itself cannot be imported.
"""
