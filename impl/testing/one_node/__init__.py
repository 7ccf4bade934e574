"""Hypothesis state machines for one node without faults, whose examples are short and cheap.

Without faults, each request has a known outcome and each wait a known end. So the rules are the
public calls, in any order and with varied arguments, and the checks are exact.

``commands``  the store, on its Redis port and through ``impl.client``; start reading here
``calls``     the library's calls, reads and waits
``locks``     locks, semaphores and elections, in the library and with ``impl.client``
``machine``   their base class, which owns the simulation
"""
