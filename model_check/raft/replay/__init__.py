"""Trace validation: replay what real nodes have recorded, with the rules and properties of spec.

``record_files`` finds the files of each server. ``merge`` merges them in causal order, and replays
every step. ``checking`` checks the properties of each step and state. ``history_properties`` checks
the properties of past elections and commits, and ``log_suffixes`` shortens the logs that are
compared. ``run`` drives the replay, while ``parallel_checking`` checks in other processes.
``applied_properties`` notes which properties have applied, in any of them.
``recorded_cluster_model`` presents a recorded cluster as a model that can be drawn and continued.
``checks_without_replay`` checks what it can of records that were made under other rules.
"""
