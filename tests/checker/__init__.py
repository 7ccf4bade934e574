"""The model checker, in the folders of ``model_check``.

The files here check whole models from end to end. ``models`` has small ones that tests share.
"""
