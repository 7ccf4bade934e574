"""Whole nodes in one thread, with virtual time, a virtual network and the faults of disks.

``simulation``         sets up a run, and restores the host process afterwards; start reading here
``virtual_time_loop``  an event loop with virtual time, and machines that crash and pause
``background``         work that spans several steps of a test
``network``            in-memory connections that can be partitioned, delayed and broken
``listener``           a listening socket
``names``              a name server
``certificates``       TLS handshakes between members
``threads``            runs disk jobs on real threads, in lockstep
``filesystem``         what a power loss or a failed fsync leaves of real files
``disk``               slow, hung, full and failing disks
``log_capture``        the log lines of all nodes
``scripts``            runs Lua scripts without a child process
``nodes``              a server or a replica under a supervisor
``small_limits``       limits of nodes and clients that a few dozen requests reach
``clusters``           the nodes of one cluster, and an operator's commands
"""
