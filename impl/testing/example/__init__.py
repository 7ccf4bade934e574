"""One example of the stateful tests: a cluster, and what is drawn and recorded for it.

``system_under_test``  assembles the example, and checks that it recovers; start reading here
``setup``              what is drawn for it: a deployment, limits, clients and endings
``deployment``         how its cluster is installed and created
"""
