"""The commands and reports that exist only for Raft.

* ``advice``                       what to run after a check
* ``tier_report``                  the properties in a report, those of Figure 3 first
* ``mutants``                      the table of mutants
* ``lost_disk``                    all scenarios of ``--with lost-disk``
* ``variant``, ``variant_report``  ``--variant``
* ``check_trace``                  a run of another implementation of Raft
"""
