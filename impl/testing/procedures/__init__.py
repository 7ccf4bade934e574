"""What an operator does to a simulated cluster.

``members``         membership changes and new disks
``backups``         backup and restore
``mistakes``        a start on a stale copy
``wrong_commands``  administrative commands that must be refused
``second_use``      after healing, each operation once more in each process
"""
