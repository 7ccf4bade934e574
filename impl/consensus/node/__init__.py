"""One node without I/O: passes events to ``spec.raft.step`` and executes the effects.

Start with ``node``, the main loop. Each other module does one part of its work:

- ``core``         the state of Raft, and its steps
- ``timers``       election, heartbeat and retry timeouts
- ``receiving``    routes the messages of peers
- ``requests``     client requests and their outcomes
- ``writes``       the queue of writes, the log entries that carry them, and their answers
- ``proposing``    turns queued writes into log entries
- ``preparation``  lets the application work out an entry's commands first
- ``ticks``        empty entries that let keys expire
- ``forwarding``   writes that a follower forwards to the leader
- ``reads``        linearizable reads (ReadIndex)
- ``pacing``       when a batch of writes or reads is sent
- ``round_trips``  the measured distance to the other members
- ``commit_notices``  when followers are sent a new commit index
- ``flow_control`` what is sent to each follower, and when
- ``persistence``  durable writes, and the messages that wait for them
- ``succession``   when to transfer leadership, and to which member
- ``commit_stall`` detects a leader whose reachable followers cannot store entries
- ``applying``     applies committed entries to the state machine
- ``compaction``   takes snapshots, and serves them to peers
- ``snapshot_receiver``  receives the snapshots of other nodes
- ``apply_grace_period``  tolerates peers that are busy applying a large entry
- ``io_interfaces``        the interfaces of the network and the disk
- ``limits``       bounds of queues and messages

Disk, network and clock are injected, so tests can use fakes.
"""
