"""What an operator does to a simulated cluster.

``members``         membership changes and new disks
``backups``         backup and restore
``mistakes``        stale copies, duplicates, and a new node that is stuck
``wrong_commands``  administrative commands that must be refused
``repairs``         a move, a lost journal, bit rot, a rollback, and a failed addition
``second_use``      after healing, each operation once more in each process
"""
