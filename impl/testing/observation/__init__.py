"""What is recorded of a simulated cluster, for its monitors, clients and faults.

``situations``     the rare situations that examples should reach
``detection``      recognises them in steps and messages
``timeline``       what has happened in an example, which a failure prints
``committed_log``  all committed entries, and the state that they give
``replicas``       compares state machines, attribute by attribute
``outcomes``       what the result or exception of a request says about its effect
``taps``           how the calls inside a process are seen
"""
