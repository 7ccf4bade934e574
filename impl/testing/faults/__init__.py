"""What goes wrong in a simulation, and when.

``catalog``            the faults of processes, clocks, disks and networks, and the nemesis
``points``             the places between two I/O operations where a fault can fall
``injection``          when the faults of an example begin and end
``corruption``         corrupt files
``intruders``          programs that are no members; it starts those of the next three
``stray_connections``  wrong programs at the peer port
``stale_leader``       a request that would overwrite a committed entry
``impostors``          stale copies, duplicates and strangers amid other faults
"""
