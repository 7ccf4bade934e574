"""What goes wrong in a simulation, and when.

``catalog``            the faults of processes, clocks, disks and networks, and the nemesis
``points``             the places between two I/O operations where a fault can fall
``weakness``           one short fault, which an example repeats at its rare points
``failing_calls``      the errors of files, sockets and threads, at any call
``injection``          when the faults of an example begin and end
``stray_connections``  wrong programs at the peer port
"""
