"""``--with lost-disk``: Raft with cluster identity, fencing and replacement, from bootstrap.

A process is a machine, which runs one data directory after another. ``scenarios`` lists the bounded
state spaces, and ``state`` defines their states, actions and messages. ``driver`` calls the rules
of ``spec`` as the server does. ``properties`` says what must hold, and ``reachability`` what must
be possible. ``model`` assembles these and adds the reductions; ``value_formatting`` formats traces.
"""
