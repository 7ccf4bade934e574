"""Scripts of several steps, which check how the cluster responds. First, what an operator does:

``members``          membership changes and new disks
``backups``          backup and restore
``mistakes``         a start on a stale copy
``wrong_commands``   administrative commands that must be refused
``second_use``       after healing, each operation once more in each process

The others are faults:

``endings``          how an example ends
``availability``     the others serve while one node fails
``connections``      slow links, and connections that hang
``client_outcomes``  what the interrupted requests of ``impl.client`` leave behind
``exchanges``        a leader fails for good in the middle of an exchange
``corruption``       corrupt files
``intruders``        programs that are no members, among them a stale leader and the impostors
``impostors``        stale copies, duplicates and strangers amid other faults
"""
