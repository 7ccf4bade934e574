"""Faults of an example that take several steps, and check how the cluster responds.

``endings``          how an example ends
``availability``     the others serve while one node fails
``connections``      slow links, and connections that hang
``client_outcomes``  what the interrupted requests of ``impl.client`` leave behind
``exchanges``        a leader fails for good in the middle of an exchange
``corruption``       corrupt files
``intruders``        programs that are no members, among them a stale leader and the impostors
``impostors``        stale copies, duplicates and strangers amid other faults
"""
