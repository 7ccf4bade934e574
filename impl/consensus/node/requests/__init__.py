"""The writes and reads of clients, from their arrival to their outcome.

- ``pending``      a request that awaits its outcome, and the possible outcomes
- ``deadlines``    how long a request may take
- ``writes``       the queue of writes, the log entries that carry them, and their answers
- ``proposing``    turns queued writes into log entries
- ``preparation``  lets the application work out an entry's commands first
- ``forwarding``   writes that a follower forwards to the leader
- ``ticks``        empty entries that advance the time of the log
- ``reads``        linearizable reads (ReadIndex)
- ``pacing``       when a batch of writes or reads is sent
- ``round_trips``  the measured distance to the other members, on which pacing depends
"""
