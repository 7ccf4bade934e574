"""The properties beyond Figure 3, a file for each topic; docs/raft/ has two pages of them.

They are read like those of ``spec.invariants``. The decorator of each names its ``Tier``.

* ``history_variables``: the initial cluster, and the facts that properties read
* ``base``: tiers, ``Step``, and how properties count majorities
* ``commitment``, ``logs``, ``elections``: Figure 2
* ``membership``, ``snapshots``, ``reads``, ``clients``: §6 to §8
* ``check_quorum``, ``pre_vote``, ``transfer``, ``disks``: the extensions of the dissertation
* ``progress``: the steps that lead to a leader and a committed log
* ``goals``: an election and a commit must always remain possible
* ``reachability``: witnesses, which show that no property holds vacuously
* ``catalog``: all of them in one list
* ``reduction_hints``: obsolete and equivalent messages, for the checker's reductions
"""
