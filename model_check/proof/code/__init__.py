"""The very functions of ``spec`` take steps of the abstract protocol, whatever the server is.

Reading order:

1. ``paths``      run Python on unknown values: each comparison is decided, each path has its facts
2. ``values``     unknown numbers, servers, configurations and sets
3. ``sequences``  unknown sequences, what a generator makes of them, and tables by server
4. ``builtin``    the built-in functions that the rules use, for such values
5. ``requests``   the requests for reads that wait at a leader
6. ``lift``       the functions of ``spec``, the same code objects, with these built-in functions
7. ``unknown``    a server of which only the lemmas are known
8. ``events``     a message or an event of which only is known what its sender has proved
9. ``contracts``  rules that are proved by themselves, and what others know of them
10. ``claims``    what must be true of a step, with the actions that ``proof.witness`` names
11. ``exchanges`` what follows from claims about steps: a leader, and a committed log
12. ``check``     z3 proves it of every path, in several processes
13. ``example``   a path that is not proved, as a small real step
14. ``scope``     which events are covered, and which functions they use
15. ``unsupported`` an expression that the executor cannot run, and what to write instead
"""
