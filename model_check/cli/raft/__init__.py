"""The commands and reports that exist only for Raft. A check of a user's model imports none.

* ``models``                       the model that the flags describe
* ``selection``                    how its check is presented
* ``advice``                       what to run after a check
* ``forecast``                     how large and how long a search will be
* ``installed_rules``              the refusal to check installed rules in an edited clone
* ``mutants``                      the table of mutants
* ``built_in_scenarios``           ``--scenario`` for those of the explorer
* ``lost_disk``                    all scenarios of ``--with lost-disk``
* ``variant``, ``variant_report``  ``--variant``
* ``replay``                       the steps that real nodes recorded
* ``check_trace``                  a run of another implementation of Raft
* ``foreign_node``, ``node_test``  ``--node``, and ``test-node``
* ``rising_bounds``                the default search of ``--node``
"""
