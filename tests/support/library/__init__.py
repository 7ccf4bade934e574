"""Stateful tests of the library itself. They extend the test that users get for their objects.

``machine``         that test, with the following checks at the end of each example
``concurrent_use``  all members are used at once during faults
``call_history``    checks those calls against the plain object
``second_use``      after those faults, each member repeats each operation
``lock_handover``   and a lock goes from member to member at once
``interruptions``   then a short program, such as a change of members, meets one fault
``internal_state``  compares what the library replicates beside the object
"""
