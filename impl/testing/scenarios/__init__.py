"""Faults of an example that take several steps, and check how the cluster responds.

``endings``       the scenarios with which an example may end
``availability``  the others serve while one node fails
``corruption``    corrupt files
``intruders``     programs that are no members; it starts those of the next two
``stale_leader``  a request that would overwrite a committed entry
``impostors``     stale copies, duplicates and strangers amid other faults
"""
