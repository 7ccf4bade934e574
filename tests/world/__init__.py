"""Whole servers in a simulated world: ``python -m tests.world SEED``.

``loop``      an event loop whose time is virtual, and machines that die and pause
``network``   connections in memory, which are cut, slow, or break in the middle of a message
``disk``      what is wrong with the disk of each machine; the files are real
``servers``   ``impl.server.server.Server`` on such machines, started again by a supervisor
``logs``      what they log
``operators`` who sets them up, replaces and moves them
``plan``      what befalls them and when: each seed draws some of it
``troubles``  how that is done
``clients``   who works meanwhile, with ``sessions`` and ``locks``, and what they must be told
``judges``    what must hold of the nodes
``claims``    what must hold of their steps
``telling``   what the operator must be told
``run``       all of it together
``speed``     what a simulated minute costs
``story``     a failure with the fewest troubles that it needs
"""
